package redlock_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// refuseQueues replies to every command that names a queue with an error.
func refuseQueues(r *rig, refusal string) {
	each(r.nodes, func(n *fakeredis.Node) {
		n.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if slices.ContainsFunc(c.Args, func(arg string) bool { return strings.Contains(arg, "}:queue:") }) {
				a.Reply = "-" + refusal + "\r\n"
			}
			return a
		})
	})
}

var refusals = map[string]func(*rig){
	"keys":     func(r *rig) { refuseQueues(r, "NOPERM this user has no permissions to access one of the keys") },
	"proxy":    func(r *rig) { refuseQueues(r, "CROSSSLOT Keys in request don't hash to the same slot") },
	"unusual":  func(r *rig) { refuseQueues(r, "ERR not supported") },
	"commands": func(r *rig) { each(r.nodes, func(n *fakeredis.Node) { n.Deny("zrem") }) },
}

// Without the queue, a release still wakes a waiter at once.
func TestFallback_Notifies(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.LockOption{"lock": nil, "permit": {redlock.WithPermits(1)}} {
		t.Run(name, func(t *testing.T) {
			forEachCase(t, 3, rarePolling, refusals, func(_ *testing.T, r *rig, refuse func(*rig)) {
				r.setRoundTrip(rtt)
				refuse(r)
				held := r.mustLock(r.Manager, "a", opts...)
				next := enqueue(r, 1, opts...)[0]
				faketime.Advance(2 * time.Second)
				handOver(r, held, next, 2*rtt)
			})
		})
	}
}

// A refusal is logged once, and the queue is used once it is allowed.
func TestFallback_Recovers(t *testing.T) {
	t.Parallel()
	bubble(t, 1, rarePolling, func(t *testing.T, r *rig) {
		var log strings.Builder
		m := r.newManager(rarePolling, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		refusals["keys"](r)
		r.mustLock(r.Manager, "a", redlock.WithTTL(time.Hour))
		go func() { _, _ = m.Lock(t.Context(), "a") }()
		faketime.Advance(time.Minute)
		r.clearFaults(0)
		faketime.Advance(32 * time.Second)
		state, err := r.Inspect(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "state.Waiting", state.Waiting, 1)
		if n := strings.Count(log.String(), "refuses the queue"); n != 1 {
			t.Errorf("got %d warnings, want 1:\n%s", n, &log)
		}
	})
}

// Without the queue, nobody starves: neither a distant process nor one beside a manager with many callers.
func TestFallback_NoStarvation(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.LockOption{"lock": nil, "permits": {redlock.WithPermits(2)}} {
		t.Run(name, func(t *testing.T) {
			forEachCase(t, 3, redlock.Config{}, refusals, func(t *testing.T, r *rig, refuse func(*rig)) {
				r.setRoundTrip(rtt / 4)
				refuse(r)
				c := &contest{r: r, hold: 20 * time.Millisecond}
				ctx := withTimeout(t, 6*time.Second)
				for range 4 {
					c.loop(ctx, r.Manager, opts...)
				}
				near := c.loop(ctx, r.newProcess(redlock.Config{}).Manager, opts...)
				p := r.newProcess(redlock.Config{})
				p.setDistance(4 * time.Millisecond)
				far := c.loop(ctx, p.Manager, opts...)
				c.loops.Wait()
				requireAtLeast(t, "turns", c.turns.Load(), 200)
				requireAtLeast(t, "turns of the near process", near.Load(), 5)
				requireAtLeast(t, "turns of the far process", far.Load(), 3)
			})
		})
	}
}

// An outsider uses the lock "a" on the first node without the queue.
type outsider struct {
	client *redis.Client
	hold   time.Duration
	turns  atomic.Int64
}

func newOutsider(r *rig, distance, hold time.Duration) *outsider {
	host := r.net.NewHost()
	host.Path(r.nodes[0]).SetDelay(distance/2, distance/2)
	return &outsider{client: r.newClient(redis.Options{Dialer: host.DialContext}), hold: hold}
}

// try holds the lock once if it is free.
func (o *outsider) try(token string) bool {
	ctx := context.Background()
	if !o.client.SetNX(ctx, "a", token, time.Minute).Val() {
		return false
	}
	o.turns.Add(1)
	faketime.Sleep(o.hold)
	o.client.Del(ctx, "a")
	return true
}

// poll acquires as redsync does by default.
func (o *outsider) poll(ctx context.Context, rest time.Duration) {
	for ctx.Err() == nil {
		if o.try(rand.Text()) {
			faketime.Sleep(rest)
		} else {
			faketime.Sleep(50*time.Millisecond + mathrand.N(200*time.Millisecond))
		}
	}
}

// A distant process of an earlier version gets turns while the queue is never empty.
func TestOutsider_Subscriber(t *testing.T) {
	t.Parallel()
	for _, processes := range []int{1, 4} {
		bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
			c := &contest{r: r, hold: 20 * time.Millisecond}
			ctx := withTimeout(t, 10*time.Second)
			for range processes {
				m := r.newProcess(redlock.Config{}).Manager
				c.loop(ctx, m)
				c.loop(ctx, m)
			}
			old := newOutsider(r, 20*time.Millisecond, c.hold)
			releases := old.client.Subscribe(ctx, "redlock:released:0:a")
			defer releases.Close()
			for ctx.Err() == nil {
				if _, err := releases.ReceiveTimeout(ctx, time.Second); err == nil && old.try(fmt.Sprintf("%032x@old", 1)) {
					old.client.Publish(ctx, "redlock:released:0:a", "")
				}
			}
			c.loops.Wait()
			requireAtLeast(t, fmt.Sprintf("turns of the outsider beside %d processes", processes), old.turns.Load(), 3)
			requireAtLeast(t, "turns of the queue", c.turns.Load(), 200)
		})
	}
}

// A library that only polls gets turns while the queue is never empty, once it has been seen.
func TestOutsider_Poller(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		c := &contest{r: r, hold: 50 * time.Millisecond}
		ctx := withTimeout(t, 20*time.Second)
		poller := newOutsider(r, rtt, c.hold)
		c.loops.Go(func() { poller.poll(ctx, 300*time.Millisecond) })
		faketime.Advance(10 * rtt)
		for range 3 {
			c.loop(ctx, r.newProcess(redlock.Config{}).Manager)
		}
		c.loops.Wait()
		requireAtLeast(t, "turns of the poller", poller.turns.Load(), 4)
		requireAtLeast(t, "turns of the queue", c.turns.Load(), 250)
	})
}

// A waiter finds the gaps between the holds of a library that announces no release.
func TestOutsider_SilentHolder(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			newOutsider(r, rtt/2, 20*time.Millisecond).poll(ctx, 0)
		}()
		for range 5 {
			faketime.Advance(2 * time.Second)
			require.NoError(t, r.Do(t.Context(), "a", noWork, redlock.WithWait(4*time.Second)))
		}
		stop()
		<-done
	})
}

// Repeated offers and local releases do not prolong a pause.
func TestOutsider_PauseEnds(t *testing.T) {
	t.Parallel()
	forEachCase(t, 1, redlock.Config{}, map[string]func(context.Context, *rig, *contest){
		"impatient process": func(ctx context.Context, r *rig, c *contest) {
			c.loop(ctx, r.newManager(redlock.Config{}), redlock.WithWait(100*time.Millisecond))
		},
		"local TryLock": func(ctx context.Context, r *rig, c *contest) {
			c.loops.Go(func() {
				for ; ctx.Err() == nil; faketime.Sleep(100 * time.Millisecond) {
					if lock, err := r.TryLock(ctx, "a"); err == nil {
						if err := lock.Unlock(context.Background()); err != nil {
							t.Errorf("Unlock = %v, want nil", err)
						}
					}
				}
			})
		},
	}, func(t *testing.T, r *rig, disturb func(context.Context, *rig, *contest)) {
		r.setRoundTrip(rtt)
		r.nodes[0].Set("a", "another library's", 500*time.Millisecond)
		c := &contest{r: r, hold: 20 * time.Millisecond}
		ctx := withTimeout(t, 10*time.Second)
		c.loop(ctx, r.Manager)
		faketime.Advance(100 * time.Millisecond)
		disturb(ctx, r, c)
		c.loops.Wait()
		requireAtLeast(t, "turns of a possible 400", c.turns.Load(), 300)
	})
}

// A holder with a token of its own choice is not taken for another library.
func TestOutsider_GivenToken(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		held := r.mustLock(r.newManager(redlock.Config{}), "a", jobToken)
		c := &contest{r: r, hold: 10 * time.Millisecond}
		c.loop(withTimeout(t, 5*time.Second), r.Manager)
		faketime.Advance(time.Second)
		r.mustUnlock(held)
		c.loops.Wait()
		requireAtLeast(t, "turns of a possible 400", c.turns.Load(), 399)
	})
}
