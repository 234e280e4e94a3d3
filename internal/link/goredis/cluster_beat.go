package goredis

import (
	"context"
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

func (s *shard) needsBeatLocked() bool {
	return !s.held.beating && !isWithin(heartbeatAge, s.held.beatAt) && !isWithin(heartbeatAge, s.checkedAt)
}

// beatMastersLocked checks each master that has granted or renewed a lock, a second after its last check.
func (t *Transport) beatMastersLocked() {
	for _, s := range t.shards {
		// A heartbeat that is stuck on a silent master must not delay the handover.
		if s.stray.key != "" && !isWithin(heartbeatAge, s.stray.beatAt) && !s.handOverLocked(&s.stray) {
			s.beatStrayLocked()
		}
		if s.held.key != "" && s.needsBeatLocked() && !s.handOverLocked(&s.held) {
			s.beatLocked(s.held.key)
		}
	}
}

// handOverLocked reports whether the slot map names another shard for the key of w, which then checks its master. The
// holders are told, and the checks of their locks reveal any further master to which keys have moved.
func (s *shard) handOverLocked(w *watch) bool {
	t, key := s.transport, w.key
	s.idleTicks = 0
	address := t.route.Load().addressFor(t.ctx, key)
	if address == "" || address == s.address {
		return false
	}
	owner := t.shardAtLocked(address)
	w.key, w.beatAt = "", time.Now()
	owner.held.key, owner.inherited = key, true
	owner.beatLocked(key)
	return true
}

// beatStrayLocked checks the master of the last redirected lock. That bypasses the queue of s, whose own master would
// otherwise seem to be silent if that one is.
func (s *shard) beatStrayLocked() {
	if s.stray.beating {
		return
	}
	t := s.transport
	b := &beat{watch: &s.stray, masters: t.cfg.Masters, key: s.stray.key}
	s.stray.beating, s.stray.beatAt = true, time.Now()
	pl := &pipeline{session: t.current, startedAt: time.Now(), commands: []pipelinedCommand{newCheck(b.key)}}
	pl.ctx, pl.cancel = context.WithTimeout(pl.session.ctx, pl.session.timeout)
	t.calls.Go(func() {
		defer pl.cancel()
		t.send(pl, pl.commands)
		t.mu.Lock()
		defer t.mu.UnlockAndRun()
		check := &pl.commands[0]
		b.Done(&check.result)
		answered := t.current == pl.session && s.meetLocked(pl, check) != nil
		stayed := !check.result.Redirected && t.route.Load().addressFor(t.ctx, b.key) == s.address
		if answered && stayed && s.stray.key == b.key { // as after a migration that was aborted
			s.stray.key, s.held.key = "", b.key
		}
	})
}

// noteBeatLocked reports once that held keys have moved to the master with the given period.
func (s *shard) noteBeatLocked(period *grace.Period, redirected bool) {
	if period == nil {
		return
	}
	if t := s.transport; s.inherited || redirected && period != s.lastBeat {
		t.Go(t.handler.Resharded)
	}
	s.inherited, s.lastBeat = false, period
}

func (s *shard) beatLocked(key string) {
	t, w := s.transport, &s.held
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
