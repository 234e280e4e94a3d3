package goredis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
)

// The pool reconnects without notice, which hides a restart or a failover. This file finds those with INFO.

const (
	// maxIdentityAge is how long an INFO vouches for later replies. No server restarts that fast.
	maxIdentityAge = 10 * time.Millisecond

	heartbeatInterval = time.Second
)

func (s *session) noteIdentified(sentAt time.Time) { s.identifiedAt.Store(&sentAt) }

// identifiedWithin uses the clock that shows more, because the monotonic one stops while the machine sleeps.
func (s *session) identifiedWithin(d time.Duration) bool {
	now, at := time.Now(), *s.identifiedAt.Load()
	return max(now.Sub(at), now.Round(0).Sub(at.Round(0))) <= d
}

// identifyAfter sends INFO if the replies to pl need one and have arrived too long after the last. Their arrival
// counts, and not the start of pl, because a pipeline can wait in the pool's dial retries until a new server is up.
func (t *Transport) identifyAfter(pl *pipeline, via redis.Cmdable) {
	s := pl.session
	unverified := func(c pipelinedCommand) bool { return c.recheck && c.result.Err == nil }
	if !pl.recheck || pl.identify || s.identifiedWithin(maxIdentityAge) || !slices.ContainsFunc(pl.commands, unverified) {
		return
	}
	check := &pipeline{session: s, ctx: pl.ctx}
	info := []pipelinedCommand{{args: appendAny(nil, link.InfoServerCommand)}}
	whenPoolHasRoom(pl.ctx, func() bool {
		busy := t.tryRoundTrip(check, via, info, nil)
		pl.waitsForRoom.Store(busy)
		return busy
	})
	err := cmp.Or(info[0].result.Err, s.server.CheckUnchanged(&info[0].result.Reply))
	for i, c := range pl.commands {
		if err != nil && unverified(c) {
			pl.commands[i].distrust(err)
		}
	}
}

// distrust applies a failed check to a command that has its reply. An acquire keeps the reply of another server,
// which shows what it has written there.
func (c *pipelinedCommand) distrust(checkErr error) {
	if c.recheck && errors.Is(checkErr, link.ErrServerChanged) {
		c.result.Replaced = true
		return
	}
	c.result = link.Result{Err: checkErr, Unknown: true}
}

// heartbeat ends the session if the pool now leads to another server. It asks at the tick that comes a second after
// the last INFO, but only if the owner needs to know, or for subscriptions, which would stay on the old server.
func (t *Transport) heartbeat(s *session, subscribed bool) {
	due := s.server.Identifiable() && !s.identifiedWithin(heartbeatInterval-link.Tick/2)
	if !due || !subscribed && (t.cfg.Watchful == nil || !t.cfg.Watchful()) {
		return
	}
	t.mu.Lock()
	defer t.mu.UnlockAndRun()
	if t.current != s || s.beating {
		return
	}
	sentAt := time.Now()
	done := func(r *link.Result) {
		s.beating = false
		if err := s.server.CheckUnchanged(&r.Reply); err != nil {
			s.end(err)
		} else if r.Err == nil {
			s.noteIdentified(sentAt)
		}
	}
	if client := t.route.Load().single; s.slow && client != nil && t.ctx.Err() == nil {
		s.beating = true
		t.calls.Go(func() { t.beatAside(s, client, done) })
		return
	}
	s.beating = t.SendLocked(link.Query(link.InfoServerCommand, done), link.Background) == nil
}

// asideRoundTrips is the least that beatAside takes: a dial, HELLO and INFO.
const asideRoundTrips = 3

// beatAside sends a heartbeat on a connection of its own, and calls done with the mutex held. On a slow network, a
// heartbeat would occupy the pool's connection for much of the time, and a call that had to connect would time out.
func (t *Transport) beatAside(s *session, client *redis.Client, done func(*link.Result)) {
	ctx, cancel := context.WithTimeout(s.ctx, t.cfg.ConnectTimeout)
	defer cancel()
	start := time.Now()
	replies, err := execAside(ctx, client, [][]string{link.InfoServerCommand})
	result := link.Result{Err: err}
	if err == nil {
		result.Reply = replies[0]
	}
	t.mu.Lock()
	defer t.mu.UnlockAndRun()
	s.slow = err == nil && time.Since(start) > asideRoundTrips*link.Tick // else the next one shows the pool's state
	done(&result)
}
