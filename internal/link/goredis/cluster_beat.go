package goredis

import (
	"time"

	"github.com/redlock-go/redlock/internal/grace"
	"github.com/redlock-go/redlock/internal/link"
)

// A watch is the heartbeat for the master of one key. The transport's mutex guards it.
type watch struct {
	key     string // of a lock; empty if there is none
	beating bool   // a heartbeat has no result yet
	beatAt  time.Time
}

func (w *watch) isDue() bool { return !w.beating && !isWithin(heartbeatAge, w.beatAt) }

func (s *shard) needsBeatLocked() bool { return s.held.isDue() && !isWithin(heartbeatAge, s.checkedAt) }

// beatMastersLocked checks each master that has granted or renewed a lock, a second after its last check.
func (t *Transport) beatMastersLocked() {
	for _, s := range t.shards {
		s.beatStrayLocked()
		if s.held.key == "" || !s.needsBeatLocked() {
			continue
		}
		key, owner := s.held.key, s.ownerLocked(s.held.key)
		s.idleTicks = 0
		if owner != s {
			s.held.key, owner.held.key, owner.inherited = "", key, true
		}
		t.beatLocked(&owner.held, key)
	}
}

// beatStrayLocked checks the master of the last redirected lock, or leaves that to the master's own shard.
func (s *shard) beatStrayLocked() {
	key := s.stray.key
	if key == "" {
		return
	}
	if owner := s.ownerLocked(key); owner != s {
		s.stray.key, owner.held.key = "", key
	} else if s.stray.isDue() {
		s.transport.beatLocked(&s.stray, key)
	}
}

// ownerLocked returns the shard that the slot map names for key, or s if it names none.
func (s *shard) ownerLocked(key string) *shard {
	t := s.transport
	if address := t.route.Load().addressFor(t.ctx, key); address != "" {
		return t.shardAtLocked(address)
	}
	return s
}

// noteBeatLocked handles the answer of the master with the given period. It reports once that held keys have moved
// there.
func (s *shard) noteBeatLocked(b *beat, period *grace.Period, redirected bool) {
	switch t := s.transport; {
	case period == nil:
	case b.watch != &s.stray:
		if s.inherited || redirected && period != s.lastBeat {
			t.Go(t.handler.Resharded)
		}
		s.inherited, s.lastBeat = false, period
	case !redirected && s.stray.key == b.key: // the slot has stayed, or has come back
		s.stray.key, s.held.key = "", b.key
	}
}

func (t *Transport) beatLocked(w *watch, key string) {
	if !w.beating && t.SendLocked(&beat{w, t.cfg.Masters, key, t.cfg.Neighbor(key)}, link.Background) == nil {
		w.beating, w.beatAt = true, time.Now()
	}
}

// A beat is one heartbeat for the master of key. It is queued under a neighbor, because a renewal of that key would
// otherwise wait for it.
type beat struct {
	watch         *watch
	masters       *grace.Masters
	key, neighbor string
}

func (b *beat) Request([]string) link.Request {
	return link.Request{Args: checkArgs(b.key), Key: b.neighbor}
}

func (b *beat) Done(r *link.Result) (plausible bool) {
	b.watch.beating = false
	switch {
	case r.Err != nil, r.Reply.NeedsReconnect(), r.Reply.IsFromReplica():
		b.watch.beatAt = time.Time{} // the next tick tries again, because a rival may have found the next master
	case r.Reply.RefusesCheck():
		b.masters.RenewRefusal()
	}
	return true
}
