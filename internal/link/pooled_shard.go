package link

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"
)

const (
	// maxPipelines limits the connections that a shard takes from the pool, whether their pipelines are
	// in flight or stalled. With only one, a caller would wait for someone else's round trip before its own.
	maxPipelines = 4

	maxPipelineLength = 1024

	// maxAbandoned limits the dead connections that a client without timeouts keeps in overdue pipelines.
	maxAbandoned = 64

	// maxIdleTicks is how long an unused shard is kept. Its address may have left the cluster.
	maxIdleTicks = int(time.Minute / tick)
)

// A shard queues the commands for one master, and runs the workers that send them. The transport's
// mutex guards it.
type shard struct {
	transport *pooled
	address   string // in a cluster; empty for the keys whose master is unknown or has failed
	budget    int    // of connections; it leaves the application more than half of a small pool
	queue     []queuedCommand
	inFlight  []*pipeline
	stalled   []*pipeline      // abandoned, and still blocked in the client
	scripts   map[*Script]bool // that this master of a cluster has been sent

	workers int
	idle    int           // workers that wait on wake
	waking  bool          // a worker is on its way to the queue
	wake    chan struct{} // capacity 1; closed to end the workers
	busy    bool          // the last pipeline had several commands, so more are about to follow

	idleTicks  int // since the last command
	stuckTicks int // for which commands were queued and no worker could take them

	// See pooled_recover.go.
	failedKey string        // of the last pipeline that failed
	silent    bool          // a reply has been overdue since the shard was last restored
	probes    chan struct{} // limits those that are blocked in the client
	down      bool          // a cluster's master is being probed, and gets no commands
	downErr   error         // why the last probe failed; commands fail at once while it is set
	downAt    time.Time     // when that probe began
	redial    chan struct{} // capacity 1; ends the delay before the next probe
	rerouting refresh
}

type queuedCommand struct {
	command Command
	key     string
}

func newShard(p *pooled, address string) *shard {
	return &shard{
		transport: p,
		address:   address,
		budget:    min(max((p.route.Load().capacity()-1)/2, 1), maxPipelines),
		scripts:   make(map[*Script]bool),
		wake:      make(chan struct{}, 1),
		probes:    make(chan struct{}, maxBlockedProbes),
		redial:    make(chan struct{}, 1),
	}
}

// enqueueLocked queues a command, or returns why it cannot be sent.
func (s *shard) enqueueLocked(c queuedCommand, redial bool) error {
	switch {
	case s.downErr != nil && redial && time.Since(s.downAt) >= minRedialDelay:
		trySend(s.redial)
	case s.downErr != nil:
		return s.downErr
	case len(s.queue) >= maxCommands && !redial:
		return errQueueFull
	}
	s.addLocked(c)
	return nil
}

func (s *shard) addLocked(c queuedCommand) {
	key := s.transport.keys[c.key]
	key.shard = s
	key.commands++
	s.transport.keys[c.key] = key
	s.queue = append(s.queue, c)
	s.idleTicks = 0
	s.wakeLocked()
}

// maySendLocked reports whether another pipeline may start. One may even if the stalled ones have used
// up the budget: the shard has been restored since, so their connections are dead.
func (s *shard) maySendLocked() bool {
	withinBudget := len(s.inFlight) < max(s.budget-len(s.stalled), 1) && len(s.transport.abandoned) < maxAbandoned
	return len(s.queue) > 0 && !s.down && withinBudget
}

// wakeLocked makes sure that a worker looks at the queue, if one is available.
func (s *shard) wakeLocked() {
	switch {
	case s.waking || !s.maySendLocked():
	case s.idle > 0:
		s.idle--
		s.waking = true
		s.wake <- struct{}{}
	case s.workers < s.budget:
		s.workers++
		s.waking = true
		s.transport.calls.Go(s.work)
	}
}

// work sends one pipeline each time that it is woken.
func (s *shard) work() {
	p := s.transport
	for {
		pl := s.next()
		if pl != nil {
			p.execute(pl)
		}
		if !s.finish(pl) {
			return
		}
		select {
		case _, open := <-s.wake:
			if !open {
				return
			}
		case <-p.ctx.Done():
			return
		}
	}
}

// finish ends a worker's turn, and reports whether the worker is still needed. pl may be nil, and
// must not be used afterwards.
func (s *shard) finish(pl *pipeline) (needed bool) {
	p := s.transport
	p.mu.Lock()
	defer p.mu.Unlock()
	if pl == nil {
		return true
	}
	defer s.wakeLocked()
	if pl.mayStillExecute {
		p.barrierFailed = time.Now()
	}
	isThis := func(other *pipeline) bool { return other == pl }
	if !pl.abandonedAt.IsZero() {
		p.abandoned = slices.DeleteFunc(p.abandoned, isThis)
		s.stalled = slices.DeleteFunc(s.stalled, isThis)
		return false
	}
	s.idle++
	s.inFlight = slices.DeleteFunc(s.inFlight, isThis)
	s.deliverLocked(pl)
	pl.recycle()
	return true
}

// next moves the queued commands into a new pipeline, except those whose key is in another one.
// If there are none, it returns nil and the worker is idle.
func (s *shard) next() *pipeline {
	p := s.transport
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.busy {
		p.mu.Unlock()
		runtime.Gosched() // lets concurrent callers add their commands
		runtime.Gosched() // and those that other shards have just woken, which gains a cluster a tenth
		p.mu.Lock()
	}
	s.waking = false
	if !s.maySendLocked() {
		s.idle++
		return nil
	}
	pl := pipelines.Get().(*pipeline)
	pl.session = p.current
	s.queue = slices.DeleteFunc(s.queue, func(c queuedCommand) bool { return s.takeLocked(pl, c) })
	if len(pl.commands) == 0 {
		s.idle++
		return nil
	}
	pl.doubt = p.doubtLocked()
	pl.sealLocked(p.ctx)
	s.inFlight = append(s.inFlight, pl)
	if len(pl.commands) == maxPipelineLength {
		s.wakeLocked()
	}
	return pl
}

// takeLocked adds c to pl if its turn has come, and reports whether c leaves the queue.
func (s *shard) takeLocked(pl *pipeline, c queuedCommand) bool {
	p := s.transport
	key := p.keys[c.key]
	inOtherPipeline := key.pipeline != nil && key.pipeline != pl
	if inOtherPipeline || len(pl.commands) == maxPipelineLength {
		return false
	}
	r := c.command.Request(p.args)
	if r.Stale() {
		s.dropLocked(c)
		return true
	}
	// The handshake loads the scripts on a few masters only. If it has found them, the others probably have
	// them too. That is not enough for a command with a deadline, which may get no second try.
	server := &pl.session.server
	trusted := server.scripts == scriptsPresent && r.TooLate == nil
	if server.IsCluster() && !trusted && !s.scripts[r.Script] {
		s.scripts[r.Script] = true
		r.SendSource = true
	}
	key.pipeline = pl
	p.keys[c.key] = key
	pl.add(c, &r, &p.cfg)
	return true
}

// dropLocked fails a command that has left the queue without being sent.
func (s *shard) dropLocked(c queuedCommand) {
	s.transport.forgetLocked(c.key, nil)
	c.command.Done(&Result{Err: errStale})
}

func (s *shard) dropObsoleteLocked() {
	s.queue = slices.DeleteFunc(s.queue, func(c queuedCommand) bool {
		obsolete := c.command.Request(s.transport.args).Obsolete
		if obsolete {
			s.dropLocked(c)
		}
		return obsolete
	})
}

// deliverLocked delivers the results of a pipeline.
func (s *shard) deliverLocked(pl *pipeline) {
	pl.cancel()
	s.busy = len(pl.commands) > 1
	p := s.transport
	doubt := pl.doubt.merge(p.doubtLocked())
	var failure, refusal error
	var failedKey, refusedKey string
	for i := range pl.commands {
		c := &pl.commands[i]
		p.forgetLocked(c.key, pl)
		c.result.doubt = doubt
		if errors.Is(failure, ErrProtocol) {
			c.result = Result{Err: ErrProtocol, Unknown: true}
		}
		if c.result.Err != nil {
			c.result.Err = s.blame(c.result.Err)
		}
		switch plausible := c.command.Done(&c.result); {
		case !plausible:
			failure, failedKey = ErrProtocol, c.key
		case c.result.Err != nil:
			failure, failedKey = c.result.Err, c.key
		case c.result.Reply.NeedsReconnect():
			refusal, refusedKey = c.result.Reply.Error(), c.key
		}
	}
	switch {
	case failure != nil:
		s.silent = s.silent || pl.timedOut
		s.failedLocked(failedKey, failure)
	case refusal != nil:
		s.refusedLocked(refusedKey, refusal)
	default:
		pl.session.worked = true
	}
}

// drainLocked empties the queue and returns its commands.
func (s *shard) drainLocked() (commands []Command) {
	for _, c := range s.queue {
		s.transport.forgetLocked(c.key, nil)
		commands = append(commands, c.command)
	}
	s.queue = nil
	return commands
}

// tickLocked does a shard's periodic work.
func (s *shard) tickLocked() {
	s.idleTicks++
	s.expireLocked()
	unused := s.idle == s.workers && len(s.queue)+len(s.stalled) == 0
	switch {
	case s.transport.current == nil:
	case s.down:
		s.rerouteLocked(s.failedKey, unreachable)
		s.requeueLocked()
	case unused && s.idleTicks > maxIdleTicks:
		close(s.wake)
		delete(s.transport.shards, s.address)
	}
}

// expireLocked fails the shard if it has made no progress for too long, since the client's own timeouts
// may be infinite. It counts ticks rather than time, so that a pause of this process is not blamed on the server.
func (s *shard) expireLocked() {
	timeout := s.transport.current.timeout
	limit := int(timeout / tick)
	for _, pl := range s.inFlight {
		pl.ticks++
		if pl.isWaitingForRoom(s.transport.route.Load()) {
			pl.ticks = 0
		}
	}
	s.stuckTicks++
	if len(s.queue) == 0 || len(s.inFlight) > 0 || s.waking || s.down {
		s.stuckTicks = 0
	}
	overdue := func(pl *pipeline) bool { return pl.ticks > limit }
	i := slices.IndexFunc(s.inFlight, overdue)
	if i < 0 && s.stuckTicks <= limit {
		return
	}
	cause := s.blame(fmt.Errorf("no reply for %v", timeout))
	key := s.failedKey
	if i >= 0 {
		key = s.inFlight[i].commands[0].key
		s.abandonLocked(cause, overdue)
	} else {
		for _, command := range s.drainLocked() {
			command.Done(&Result{Err: cause})
		}
	}
	s.silent = true
	s.failedLocked(key, cause)
}

// abandonLocked stops waiting for some pipelines. The outcome of their commands is unknown.
func (s *shard) abandonLocked(cause error, which func(*pipeline) bool) {
	p := s.transport
	var abandoned []*pipeline
	s.inFlight = slices.DeleteFunc(s.inFlight, func(pl *pipeline) bool {
		if which(pl) {
			abandoned = append(abandoned, pl)
		}
		return which(pl)
	})
	s.workers -= len(abandoned)
	s.stalled = append(s.stalled, abandoned...)
	p.abandoned = append(p.abandoned, abandoned...)
	for _, pl := range abandoned {
		pl.cancel()
		pl.abandonedAt = time.Now()
		for i := range pl.commands {
			p.forgetLocked(pl.commands[i].key, pl)
			pl.commands[i].command.Done(&Result{Err: cause, Unknown: true})
		}
	}
}
