package link

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A failure is the command's own, or the pool is full, or the route to the server is suspect. This
// file handles the last class. The connections may be dead (restore), or may lead to a server that
// no longer has the key (pooled_reroute.go).
//
// A single server is restored before its next session. A cluster stays up, because its other shards
// work, so each failed shard recovers by itself:
//
//	state     down   downErr  commands
//	up        false  nil      are sent
//	probing   true   nil      wait for the first probe, or move to the key's new master
//	failed    true   set      fail at once; probes and rerouting continue

// minPingTimeout is the least time that an idle connection gets to show that it is alive.
const minPingTimeout = 100 * time.Millisecond

var (
	errPoolBlocked = errors.New("the client's last free connection is left to the application")
	errDemoted     = errors.New("the address of the key's master leads to a replica")
)

// restore returns nil when the shard's server executes commands again, and the pool has no dead
// connections to it. It blocks at most one live connection.
func (s *shard) restore(ctx context.Context) error {
	p := s.transport
	p.mu.Lock()
	key, silent := s.failedKey, s.silent
	p.mu.Unlock()
	_, err := bounded(ctx, p, s.probes, func() (struct{}, error) {
		client, err := p.route.Load().serverFor(ctx, key)
		switch {
		case err != nil:
		case silent:
			err = s.endSilence(ctx, pool{client, &p.calls})
		default:
			err = pool{client, &p.calls}.dropBroken(ctx)
		}
		return struct{}{}, err
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		s.silent = s.silent || isTimeout(err)
		return err
	}
	s.silent = false
	return nil
}

// endSilence finds out whether the server or a connection was silent. It touches the pool's idle
// connections only if a new one does better than they do, as it does after a NAT has dropped them.
func (s *shard) endSilence(ctx context.Context, conns pool) error {
	p := s.transport
	timeout := minPingTimeout
	usesSentinel := p.masterCheck != nil // then the connection to Sentinel may be the dead one
	if conns.idle() > 0 || usesSentinel {
		took, err := conns.pingNew(ctx)
		if err != nil {
			return err
		}
		timeout = max(timeout, 2*took)
	}
	nextIsDead := conns.idle() > 0 && !conns.dropSilent(ctx, 1, timeout)
	if nextIsDead {
		conns.dropSilent(ctx, conns.idle(), timeout)
	}
	if probeTakesLast := p.route.Load().capacity() <= 2; probeTakesLast && !s.awaitStalled(ctx) {
		return errPoolBlocked
	}
	if err := conns.awaitWrites(ctx); err != nil || nextIsDead || conns.idle() == 0 {
		return err
	}
	// The server works. A pipeline that still does not return has a dead connection, and others may be too.
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if !s.awaitStalled(waiting) {
		conns.dropSilent(ctx, conns.idle(), timeout)
	}
	return nil
}

// awaitStalled reports whether the stalled pipelines return before ctx is done.
func (s *shard) awaitStalled(ctx context.Context) bool {
	for ; ctx.Err() == nil; sleep(ctx, maxPoolBackoff, nil) {
		s.transport.mu.Lock()
		stalled := len(s.stalled)
		s.transport.mu.Unlock()
		if stalled == 0 {
			return true
		}
	}
	return false
}

// failedLocked handles a pipeline that got no usable reply to a command for key.
func (s *shard) failedLocked(key string, cause error) {
	p := s.transport
	s.failedKey = key
	switch session := p.current; {
	case !session.server.IsCluster():
		p.failed = s
		p.endSessionLocked(session, cause)
	case !s.down:
		s.down = true
		clear(s.scripts)
		p.tasks.Go(func() { s.recover(session) })
	}
}

// refusedLocked handles a reply which shows that the server does not serve key. In a cluster, that
// may concern one slot only, so the shard stays up unless its address leads to the wrong member.
func (s *shard) refusedLocked(key string, cause error) {
	p := s.transport
	switch {
	case !p.current.server.IsCluster():
		p.endSessionLocked(p.current, cause)
	case HasCode(cause, "MOVED") && strings.HasSuffix(cause.Error(), " "+s.address):
		s.failedLocked(key, cause)
	default:
		s.rerouteLocked(key, refused)
	}
}

// recover probes a cluster's master until it works or no longer has the key. As with a single server,
// commands wait for the first probe, and fail at once after that has failed.
func (s *shard) recover(session *pooledSession) {
	p := s.transport
	for session.ctx.Err() == nil {
		start := time.Now()
		err := s.probeMaster(session)
		if err == nil {
			break
		}
		if errors.Is(err, redis.ErrClosed) { // not the fault of one master
			session.end(err)
		}
		p.mu.Lock()
		if p.current == session {
			s.failQueuedLocked(s.blame(p.cfg.explain(err)), start)
		}
		p.mu.Unlock()
		sleep(session.ctx, probeDelay()-time.Since(start), s.redial)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.down = false
	s.downErr = nil
	session.recovered = true
	s.requeueLocked()
}

// blame adds the address of a cluster's master to an error, because a node is named for its seeds.
func (s *shard) blame(err error) error {
	if s.address == "" {
		return err
	}
	return fmt.Errorf("master %s: %w", s.address, err)
}

// probeMaster returns nil if the shard is no longer down. It ends the session if the address now
// leads to another cluster, or to none.
func (s *shard) probeMaster(session *pooledSession) error {
	p := s.transport
	ctx, cancel := context.WithTimeout(session.ctx, p.cfg.ConnectTimeout)
	defer cancel()
	key := s.awaitMaster(ctx, session)
	r := p.route.Load()
	if r.addressFor(ctx, key) != s.address {
		return nil
	}
	if err := s.restore(ctx); err != nil || r.cluster == nil {
		return err
	}
	server, err := bounded(ctx, p, s.probes, func() (Server, error) {
		master, err := r.serverFor(ctx, key)
		if err != nil {
			return Server{}, err
		}
		conns := pool{master, &p.calls}
		server, err := p.describe(ctx, r, conns.within(ctx))
		if server.demoted || errors.Is(err, errNoSlots) { // the name may lead to the master by now
			conns.dropIdle(ctx, maxPipelines)
			server, err = p.describe(ctx, r, conns.within(ctx))
		}
		return server, err
	})
	switch {
	case err != nil:
		return err
	case !server.sharesMembers(&session.server):
		session.end(errServerChanged)
	case server.demoted:
		return errDemoted
	}
	return nil
}

// awaitMaster returns the key that has failed. If that has no master, it first looks for one.
func (s *shard) awaitMaster(ctx context.Context, session *pooledSession) (key string) {
	p := s.transport
	p.mu.Lock()
	key = s.failedKey
	if s.address == "" && p.current == session {
		s.rerouteLocked(key, unreachable)
	}
	running := s.rerouting.running
	p.mu.Unlock()
	if s.address == "" && running != nil {
		sleep(ctx, p.cfg.ConnectTimeout, running)
	}
	return key
}

// failQueuedLocked fails the queued commands as not sent, and all others until the shard recovers.
func (s *shard) failQueuedLocked(cause error, probedAt time.Time) {
	s.requeueLocked()
	s.downErr = cause
	s.downAt = probedAt
	select {
	case <-s.redial: // its sender is among the queued
	default:
	}
	for _, command := range s.drainLocked() {
		command.Done(&Result{Err: cause})
	}
}

// requeueLocked moves the queued commands whose key has another master by now.
func (s *shard) requeueLocked() {
	p := s.transport
	if p.current == nil {
		return
	}
	queue := s.queue
	s.drainLocked()
	for _, c := range queue {
		p.shardLocked(c.key).addLocked(c)
	}
}
