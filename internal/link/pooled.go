package link

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// pooled is a transport through a go-redis client. It uses only the client's pipelines, so hooks,
// credentials, pooling, cluster topology and redirects remain the client's job.
//
// Each shard has its own queue, so that a dead shard does not delay the others; a server that is
// not a cluster is one shard. All commands in flight for a key are in one pipeline, which keeps
// them in order across the pool's connections.
//
// The pool hides its connections, so there is no [barrier]: after a timeout, replies settle nothing
// until the overdue pipeline has returned with its replies, or the longest TTL has passed.
type pooled struct {
	*supervisor
	route         atomic.Pointer[route] // changes only if ownsClient is set
	ownsClient    bool
	onStandalone  func()       // if set, takes over when the server is not a member of a cluster
	masterCheck   *masterCheck // nil unless the client uses Sentinel
	subscriptions *shardSubscriptions
	calls         sync.WaitGroup // the goroutines that may block in the client

	// Only the supervisor's goroutine uses these.
	handshakes  chan struct{} // limits those that are blocked in the client
	balancer    balancerCheck
	droppedIdle bool // since the last session that worked

	// The supervisor's mutex guards the remaining fields.
	current       *pooledSession // nil while not connected
	failed        *shard         // has ended the last session, and is not restored yet
	shards        map[string]*shard
	keys          map[string]keyState
	abandoned     []*pipeline // overdue and still blocked in the client, oldest first
	barrierFailed time.Time   // when a pipeline last returned without replies from a connection that may live on
}

// A pooledSession lasts from a handshake until something suggests that the server has changed.
type pooledSession struct {
	server  Server
	timeout time.Duration // of a pipeline
	ctx     context.Context
	end     context.CancelCauseFunc

	// The transport's mutex guards these.
	worked    bool
	recovered bool // a shard has, and the handler does not know yet
	beating   bool // a heartbeat has no result yet
	checkedAt time.Time
}

// keyState is where the outstanding commands for a key are.
type keyState struct {
	commands int
	shard    *shard
	pipeline *pipeline // nil if all are queued
}

func newPooled(cfg Config, handler Handler, mu *Mutex) *pooled {
	p := &pooled{
		ownsClient: cfg.Client == nil,
		handshakes: make(chan struct{}, maxBlockedProbes),
		shards:     make(map[string]*shard),
		keys:       make(map[string]keyState),
	}
	p.supervisor = newSupervisor(cfg, handler, mu, p.runSession)
	if p.ownsClient {
		p.route.Store(p.cfg.newClusterRoute(cfg.ClusterSeeds...))
	} else {
		p.route.Store(newRoute(cfg.Client, cfg.BareClient))
	}
	p.balancer = balancerCheck{tasks: &p.calls, early: 2, witness: p.witness}
	p.masterCheck = masterCheckFor(p.route.Load())
	p.subscriptions = newShardSubscriptions(p)
	return p
}

func (p *pooled) SendLocked(c Command, _ WriteMode) error {
	if p.ctx.Err() != nil {
		return errClosed
	}
	if p.current == nil {
		return p.holdLocked(c)
	}
	r := c.Request(p.args)
	return p.shardLocked(r.Key).enqueueLocked(queuedCommand{c, r.Key}, r.Redial)
}

// shardLocked returns the shard for a command: that of the key's outstanding commands, if there are any.
func (p *pooled) shardLocked(key string) *shard {
	if s := p.keys[key].shard; s != nil {
		return s
	}
	if !p.current.server.IsCluster() {
		return p.shardAtLocked("")
	}
	r := p.route.Load()
	s := p.shardAtLocked(r.addressFor(p.ctx, key))
	if s.address == "" && r.cluster != nil {
		s.failedLocked(key, errNoMaster)
	}
	return s
}

func (p *pooled) shardAtLocked(address string) *shard {
	if p.shards[address] == nil {
		p.shards[address] = newShard(p, address)
	}
	return p.shards[address]
}

// forgetLocked records that a command for key is no longer outstanding.
func (p *pooled) forgetLocked(key string, from *pipeline) {
	state := p.keys[key]
	state.commands--
	if state.pipeline == from {
		state.pipeline = nil
	}
	if state.commands == 0 {
		delete(p.keys, key)
	} else {
		p.keys[key] = state
	}
}

// doubtLocked returns what is known about the commands that got no reply.
func (p *pooled) doubtLocked() doubt {
	d := doubt{since: p.barrierFailed, underway: len(p.abandoned) > 0}
	if d.underway {
		d = d.merge(doubt{since: p.abandoned[len(p.abandoned)-1].abandonedAt})
	}
	return d
}

func (p *pooled) StatusLocked() Status {
	return Status{Connected: p.current != nil, Closed: !p.ownsClient && errors.Is(p.downErr, redis.ErrClosed)}
}

func (p *pooled) DropObsoleteLocked() {
	p.supervisor.DropObsoleteLocked()
	for _, s := range p.shards {
		s.dropObsoleteLocked()
	}
}

func (p *pooled) Subscribe(channels map[string]Notify) { p.subscriptions.subscribe(channels) }

func (p *pooled) Unsubscribe(channels []string) { p.subscriptions.unsubscribe(channels) }

// ForEachMaster returns when ctx is done. By default, a go-redis client ignores deadlines.
func (p *pooled) ForEachMaster(ctx context.Context, f func(redis.Cmdable) error) error {
	done := make(chan error, 1)
	p.mu.Lock()
	if p.ctx.Err() != nil { // Close no longer waits for new tasks
		p.mu.Unlock()
		return errClosed
	}
	isCluster := p.ownsClient || p.current != nil && p.current.server.IsCluster()
	p.calls.Go(func() { done <- p.forEachMaster(ctx, isCluster, f) })
	p.mu.Unlock()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *pooled) forEachMaster(ctx context.Context, isCluster bool, f func(redis.Cmdable) error) error {
	r := p.route.Load()
	switch {
	case r.cluster != nil:
		return r.cluster.ForEachMaster(ctx, func(_ context.Context, master *redis.Client) error { return f(master) })
	case isCluster && r.single == nil:
		return &Fault{Problem: "is a cluster behind a wrapper that hides its masters; embed the client in the wrapper"}
	}
	return f(r.client)
}

// flush waits briefly for the outstanding commands.
func (p *pooled) flush() {
	for start := time.Now(); time.Since(start) < lingerAtClose; sleep(p.ctx, time.Millisecond, nil) {
		p.mu.Lock()
		outstanding := len(p.keys)
		p.mu.Unlock()
		if outstanding == 0 {
			return
		}
	}
}

// Close waits only briefly for the calls into a user's client. Nothing can interrupt one that is
// blocked on a silent server: it ends with the client's timeout, or when the client is closed.
func (p *pooled) Close() {
	p.flush()
	p.stop()
	if p.ownsClient {
		_ = p.route.Load().client.Close()
	}
	p.join()
	returned := make(chan struct{})
	go func() {
		p.calls.Wait()
		p.subscriptions.wait()
		close(returned)
	}()
	if p.ownsClient {
		<-returned
	} else {
		sleep(context.Background(), lingerAtClose, returned)
	}
}

// runSession implements supervisor.session.
func (p *pooled) runSession() (worked bool, err error) {
	start := time.Now()
	server, err := p.connect()
	if fault, ok := errors.AsType[*Fault](err); ok && fault.Setting == "cluster" && p.onStandalone != nil {
		p.onStandalone()
		return false, errHandedOver
	}
	if err != nil {
		return false, err
	}
	defer p.handler.Disconnected(&server)
	s := &pooledSession{server: server, timeout: p.cfg.pipelineTimeout(time.Since(start)), checkedAt: time.Now()}
	s.ctx, s.end = context.WithCancelCause(p.ctx)
	p.mu.Lock()
	p.current = s
	p.resumeLocked(p)
	p.mu.Unlock()
	p.handler.Up()

	p.serve(s)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endSessionLocked(s, errServerChanged)
	p.droppedIdle = p.droppedIdle && !s.worked
	return s.worked, context.Cause(s.ctx)
}

// serve does the periodic work of a session until it ends.
func (p *pooled) serve(s *pooledSession) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for ticks := 1; ; ticks++ {
		p.route.Load().findGaps(s.ctx)
		p.subscriptions.follow(s)
		select {
		case <-ticker.C:
			p.handler.Tick()
			p.masterCheck.repeatFailed(p)
			if recovered := p.tickShards(s); recovered {
				p.handler.Up()
			}
			if ticks%int(heartbeatInterval/tick) == 0 {
				p.heartbeat(s)
			}
		case <-s.ctx.Done():
			return
		}
	}
}

// tickShards reports whether a shard has recovered since the last call.
func (p *pooled) tickShards(s *pooledSession) (recovered bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, shard := range p.shards {
		if p.current == s {
			shard.tickLocked()
		}
	}
	recovered = s.recovered
	s.recovered = false
	return recovered
}

// endSessionLocked gives up the pipelines in flight, and keeps the queued commands for the next session.
func (p *pooled) endSessionLocked(s *pooledSession, cause error) {
	if p.current != s {
		return
	}
	p.current = nil
	s.end(cause)
	for _, shard := range p.shards {
		p.waiting = append(p.waiting, shard.drainLocked()...)
		shard.abandonLocked(context.Cause(s.ctx), func(*pipeline) bool { return true })
	}
}

// connectRoundTrips is how many round trips a pipeline may take if go-redis has to connect first.
const connectRoundTrips = 8

// pipelineTimeout returns how long a pipeline may take, given the duration of the handshake.
func (cfg *Config) pipelineTimeout(handshake time.Duration) time.Duration {
	return max(cfg.ReplyTimeout, min(connectRoundTrips*handshake, cfg.ConnectTimeout))
}
