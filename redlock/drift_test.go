package redlock

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// A lock expires when either the wall clock or the monotonic clock reaches its end.
func TestDrift_EitherClock(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, d := range map[string]time.Duration{
		"the wall clock was set back":                            time.Hour,
		"the monotonic clock stood still in a suspended machine": -time.Hour,
	} {
		until := now.Add(-d)
		faketime.StepWallClock(t, -2*d, &until)
		if before(now, until) || remaining(now, until) != 0 {
			t.Errorf("%s: the lock is still valid, want it expired", name)
		}
	}
}

// A lock has expired after Until even if its timer has not fired. The test uses the lock's fields,
// because no timer is late in fake time.
func TestDrift_LateTimer(t *testing.T) {
	t.Parallel()
	for name, ask := range map[string]func(*Lock) error{
		"asked":   (*Lock).Err,
		"Context": func(l *Lock) error { return context.Cause(l.Context(t.Context())) },
		"Done": func(l *Lock) error {
			select {
			case <-l.Done():
				return l.Err()
			default:
				return nil
			}
		},
		"extended after its time": func(l *Lock) error {
			r := l.m.quorum.NewRound()
			r.Receive(0, &node.Result{Vote: node.Yes})
			return l.m.conclude(t.Context(), confirmation{lock: l, op: "extend", start: time.Now(), ttl: time.Hour}, r)
		},
	} {
		m, err := New(Config{})
		require.NoError(t, err)
		start := time.Now()
		l := (&acquisition{m: m, opts: lockOptions{key: "a", ttl: time.Hour}}).newLock(start)
		l.lease.until = start.Add(time.Hour)
		require.NoError(t, m.hold(l, 0, nil))
		ctx := l.Context(t.Context())
		l.lease.until = start
		if err := ask(l); !errors.Is(err, ErrExpired) || ctx.Err() == nil {
			t.Errorf("%s: error = %v and context error = %v, want ErrExpired and Canceled", name, err, ctx.Err())
		}
		require.NoError(t, m.Close(t.Context()))
	}
}

// suspend has the effect on l of a machine that sleeps for d. Fake time has only one clock, so it moves the
// readings of the wall clock that the lock and its timer have stored.
func suspend(l *Lock, d time.Duration) {
	l.lease.mu.Lock()
	l.lease.until = l.lease.until.Add(-d)
	l.lease.mu.Unlock()
	timer := l.m.scheduler.timerOf(l)
	field := reflect.ValueOf(timer).Elem().FieldByName("clock").FieldByName("wallStart")
	wallStart := (*time.Time)(field.Addr().UnsafePointer())
	*wallStart = wallStart.Add(-d)
	timer.HasItems() // its mutex orders that write before the next read
}

// Done and the contexts end within a second after a machine has slept past the validity, although nobody calls Valid.
func TestDrift_Suspended(t *testing.T) {
	t.Parallel()
	for _, autoRenew := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			network := fakeredis.NewNet()
			server := network.Start(t, "10.0.0.1:6379")
			nodes := []Node{{Host: server.Address(), Dialer: network.DialContext}}
			m, err := New(Config{Nodes: nodes, TTL: 90 * time.Second, AutoRenew: autoRenew})
			require.NoError(t, err)
			defer m.Close(t.Context())
			l, err := m.Lock(t.Context(), "a")
			require.NoError(t, err)
			ctx, done := l.Context(t.Context()), l.Done()
			faketime.Advance(time.Second)

			suspend(l, time.Hour)
			woke := time.Now()
			<-done
			require.Between(t, "the time until Done", time.Since(woke), 0, time.Second)
			require.ErrorIs(t, context.Cause(ctx), ErrExpired)
		})
	}
}
