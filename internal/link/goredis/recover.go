package goredis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
)

// A failure is the command's own, or the pool is full, or the route to the server is suspect. This
// file handles the last class. The connections may be dead (pool.go), or may lead to a server that
// no longer has the key (reroute.go).
//
// A single server is restored before its next session. A cluster stays up, because its other shards
// work, so each failed shard has its own [link.Outage].

var (
	errPoolBlocked = errors.New("the client's last free connection is left to the application")
	errDemoted     = errors.New("the address of the key's master leads to a replica")
)

// restorePool returns nil when the server of key executes writes, and the next connection to it is alive.
// It touches the idle connections only if a new one is not silent, so a frozen server costs the application none.
// It calls replied as soon as the server has.
func (t *Transport) restorePool(ctx context.Context, probes probes, key string, replied func()) error {
	t.mu.Lock()
	probeTakesLast := len(t.abandoned) > 0 && t.route.Load().capacity() == 2
	t.mu.Unlock()
	if probeTakesLast {
		return errPoolBlocked
	}
	conns, err := t.poolFor(ctx, key)
	if err != nil {
		return err
	}
	start := time.Now()
	err = probes.run(ctx, conns.pingNew)
	reachable := err == nil
	switch {
	case reachable:
		replied()
	case link.IsTimeout(err), link.IsDialError(err) && conns.idle() == 0:
		return err
	}
	pingTimeout := max(minPingTimeout, 2*time.Since(start))
	return probes.run(ctx, func(ctx context.Context) error {
		conns.dropDead(ctx, pingTimeout)
		return conns.awaitWrites(ctx, reachable)
	})
}

// failedLocked handles a pipeline that got no usable reply to a command for key.
func (s *shard) failedLocked(key string, cause error) {
	t := s.transport
	s.failedKey = key
	switch session := t.current; {
	case !session.server.IsCluster():
		t.suspect = true
		t.endSessionLocked(session, cause)
	case !s.down:
		s.down = true
		t.supervisor.Go(func() { s.recover(session) })
	}
}

// refusedLocked handles a reply which shows that the server does not serve key. In a cluster, that
// may concern one slot only, so the shard stays up unless its address leads to the wrong member.
func (s *shard) refusedLocked(key string, cause error) {
	t := s.transport
	switch {
	case !t.current.server.IsCluster():
		t.endSessionLocked(t.current, cause)
	case link.HasCode(cause, "MOVED") && strings.HasSuffix(cause.Error(), " "+s.address):
		s.failedLocked(key, cause)
	default:
		s.rerouteLocked(key, refused)
	}
}

// recover probes a cluster's master until it works or no longer has the key.
func (s *shard) recover(session *session) {
	t := s.transport
	for probes := t.newProbes(); session.ctx.Err() == nil; {
		start := time.Now()
		err := s.probeMaster(session, probes)
		if err == nil {
			break
		}
		if errors.Is(err, redis.ErrClosed) { // not the fault of one master
			session.end(err)
		}
		t.mu.Lock()
		if t.current == session {
			s.outage.FailLocked(s.blame(t.cfg.Explain(err)), start)
			s.requeueLocked()
		}
		t.mu.Unlock()
		s.outage.AwaitProbe(session.ctx, start)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s.down = false
	s.outage.EndLocked()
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
func (s *shard) probeMaster(session *session, probes probes) error {
	t := s.transport
	ctx, cancel := context.WithTimeout(session.ctx, t.cfg.ConnectTimeout)
	defer cancel()
	key := s.awaitMaster(ctx, session)
	r := t.route.Load()
	if r.addressFor(ctx, key) != s.address {
		return nil
	}
	if err := t.restorePool(session.ctx, probes, key, func() {}); err != nil || r.cluster == nil {
		return err
	}
	server, err := runProbe(session.ctx, probes, func(ctx context.Context) (link.Server, error) {
		conns, err := t.poolFor(ctx, key)
		if err != nil {
			return link.Server{}, err
		}
		server, err := t.describeMember(ctx, r, conns.within(ctx))
		if server.Demoted || errors.Is(err, errNoSlots) { // the name may lead to the master by now
			conns.dropIdle(ctx, maxPipelines)
			return t.describeMember(ctx, r, conns.within(ctx))
		}
		return server, err
	})
	switch {
	case err != nil:
		return err
	case !sharesMembers(&server, &session.server):
		session.end(link.ErrServerChanged)
	case server.Demoted:
		return errDemoted
	}
	return nil
}

// awaitMaster returns the key that has failed. If that has no master, it first looks for one.
func (s *shard) awaitMaster(ctx context.Context, session *session) (key string) {
	t := s.transport
	t.mu.Lock()
	key = s.failedKey
	if s.address == "" && t.current == session {
		s.rerouteLocked(key, unreachable)
	}
	running := s.rerouting.running
	t.mu.Unlock()
	if s.address == "" && running != nil {
		link.Sleep(ctx, t.cfg.ConnectTimeout, running)
	}
	return key
}

// requeueLocked queues the commands again. Their keys may have other masters by now, and an outage may refuse them.
func (s *shard) requeueLocked() {
	t := s.transport
	if t.current == nil {
		return
	}
	for _, command := range s.drainLocked() {
		if err := t.SendLocked(command, link.Background); err != nil {
			command.Done(&link.Result{Err: err})
		}
	}
}
