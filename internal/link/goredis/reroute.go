package goredis

import (
	"context"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// A symptom is the reason for rerouting a key.
type symptom uint8

const (
	unreachable symptom = iota // its master does not reply
	refused                    // its master replies that it does not serve it
)

// rerouteInterval limits how often a shard looks for the master of a key.
const rerouteInterval = 2 * link.Tick

// rerouteLocked starts to look for the master of key, unless that is being done or has just been.
func (s *shard) rerouteLocked(key string, why symptom) {
	t, session := s.transport, s.transport.current
	due := !s.rerouting && time.Since(s.reroutedAt) >= rerouteInterval
	if !due || t.route.Load().cluster == nil || t.ctx.Err() != nil {
		return
	}
	s.rerouting = true
	s.reroutedAt = time.Now()
	t.calls.Go(func() {
		ctx, cancel := context.WithTimeout(t.ctx, t.cfg.ConnectTimeout)
		defer cancel()
		if t.ownsClient {
			t.replaceClient(ctx, session, key, why)
		} else {
			t.reloadClient(ctx, key, why)
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		s.rerouting = false
		s.requeueLocked()
	})
}

// reloadClient has the user's cluster client reload its slot map, as its own commands would. If the key's
// master still refuses the key, its name may have moved.
func (t *Transport) reloadClient(ctx context.Context, key string, why symptom) {
	r := t.route.Load()
	r.reloadSlots(ctx)
	if conns, err := t.poolFor(ctx, key); why == refused && err == nil && t.refuses(ctx, r, key) {
		_ = conns.restore(ctx, t.newProbes(), func() {})
	}
}

// refuses reports whether the master that a cluster client has for key does not serve it.
func (t *Transport) refuses(ctx context.Context, r *route, key string) bool {
	master := r.masterFor(ctx, key)
	if master == nil {
		return true
	}
	// A demoted master answers EXISTS on the connection of a ReadOnly client.
	replies, err := execOn(ctx, within(ctx, master), []string{"EXISTS", key}, link.InfoReplicationCommand)
	return err != nil || replies[0].NeedsReconnect() || replies[1].IsFromReplica()
}
