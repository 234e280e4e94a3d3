package redlock_test

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A queued is a process that waits for "a".
type queued struct {
	*rig.Process
	cancel context.CancelFunc
	won    chan *redlock.Lock
}

// enqueue starts n waiting processes, one after the other.
func enqueue(r *rig.Rig, n int, opts ...redlock.LockOption) []queued {
	var all []queued
	for i := range n {
		cfg := rarePolling
		cfg.Owner = fmt.Sprint("waiter-", i)
		ctx, cancel := context.WithCancel(r.T.Context())
		q := queued{r.NewProcess(cfg), cancel, make(chan *redlock.Lock, 1)}
		go func() {
			if lock, err := q.Lock(ctx, "a", opts...); err == nil {
				q.won <- lock
			}
		}()
		faketime.Advance(10 * rig.RTT)
		all = append(all, q)
	}
	return all
}

type acquirer = func(*rig.Rig, ...redlock.LockOption) *redlock.Lock

// holders are the ways in which a process can have come to hold "a".
var holders = map[string]acquirer{
	"uncontended holder": func(r *rig.Rig, opts ...redlock.LockOption) *redlock.Lock {
		return r.MustLock(r.Manager, "a", opts...)
	},
	"holder from the queue": func(r *rig.Rig, opts ...redlock.LockOption) *redlock.Lock {
		first := r.MustLock(r.NewManager(rarePolling), "a", opts...)
		next := enqueue(r, 1, opts...)[0]
		require.NoError(r.T, first.Unlock(r.T.Context()))
		return <-next.won
	},
}

// behindEachHolder runs f on five nodes with each kind of holder, for a lock and for a single permit.
func behindEachHolder(t *testing.T, f func(t *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption)) {
	for name, opts := range map[string][]redlock.LockOption{
		"lock": {redlock.WithTTL(time.Hour)}, "permit": {redlock.WithTTL(time.Hour), redlock.WithPermits(1)},
	} {
		t.Run(name, func(t *testing.T) {
			rig.ForEachCase(t, 5, rarePolling, holders, func(t *testing.T, r *rig.Rig, hold acquirer) {
				r.SetRoundTrip(rig.RTT)
				f(t, r, hold(r, opts...), opts)
			})
		})
	}
}

// handOver releases held, and returns the lock of next if that gets it in time.
func handOver(r *rig.Rig, held *redlock.Lock, next queued, limit time.Duration) *redlock.Lock {
	r.T.Helper()
	faketime.Advance(5 * rig.RTT) // a new first waiter may still be subscribing
	go func() { _ = held.Unlock(context.Background()) }()
	return requireTurn(r, next, limit)
}

// requireTurn requires that next acquires the lock within limit, and returns it.
func requireTurn(r *rig.Rig, next queued, limit time.Duration) *redlock.Lock {
	r.T.Helper()
	select {
	case lock := <-next.won:
		return lock
	case <-time.After(limit + 1):
		r.T.Fatalf("the next waiter does not have the lock after %v", limit)
		return nil
	}
}

// handOverTime is what a handoff may take: a round trip for the release and the wake-up, one for the attempt,
// and one for a retry that is in flight. An attempt for a permit starts with a survey.
func handOverTime(opts []redlock.LockOption) time.Duration {
	return time.Duration(1+2*len(opts)) * rig.RTT
}

// Processes are served in the order of their arrival, each without delay.
func TestQueue_Order(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(_ *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
		for _, next := range enqueue(r, 12, opts...) {
			faketime.Advance(300 * time.Millisecond) // some renew their entries meanwhile
			held = handOver(r, held, next, handOverTime(opts))
		}
	})
}

// Waiters that are gone cost a round trip however many they are. Only a killed one that was listening
// for the release itself costs the rest of its lease.
func TestQueue_GoneWaiters(t *testing.T) {
	t.Parallel()
	for name, fate := range map[string]func(queued){
		"canceled": func(q queued) { q.cancel() },
		"killed":   func(q queued) { q.Kill() },
		"closed":   func(q queued) { _ = q.Close(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			behindEachHolder(t, func(t *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
				all := enqueue(r, 12, opts...)
				for _, q := range all[:10] {
					fate(q)
				}
				faketime.Advance(5 * rig.RTT)
				limit := handOverTime(opts) + rig.RTT
				if strings.HasSuffix(t.Name(), "killed/lock/uncontended_holder") {
					limit = rig.MaxStall
				}
				held = handOver(r, held, all[10], limit)
				handOver(r, held, all[11], handOverTime(opts))
			})
		})
	}
}

// A waiter that gives up while the lock is on its way to it passes it on.
func TestQueue_CanceledAtTurn(t *testing.T) {
	t.Parallel()
	for delay := time.Duration(0); delay < 3*rig.RTT; delay += rig.RTT / 4 {
		behindEachHolder(t, func(_ *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
			all := enqueue(r, 2, opts...)
			go func() { _ = held.Unlock(context.Background()) }()
			faketime.Advance(delay)
			all[0].cancel()
			faketime.Advance(1)
			if len(all[0].won) == 0 {
				requireTurn(r, all[1], 4*rig.RTT)
			}
		})
	}
}

// Frozen waiters, wherever they are in the queue, cost 1.5s in total. The others keep their order.
func TestQueue_FrozenWaiters(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
		var live []queued
		for i, q := range enqueue(r, 30, opts...) {
			if i%6 == 5 {
				live = append(live, q)
			} else {
				q.Freeze()
			}
		}
		start := time.Now()
		for _, next := range live {
			held = handOver(r, held, next, 1500*time.Millisecond-time.Since(start))
		}
	})
}

// A frozen waiter is also removed if every other caller gives up before its first renewal.
func TestQueue_FrozenBeforeImpatient(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
		enqueue(r, 1, opts...)[0].Freeze()
		m := r.NewManager(rarePolling)
		try := func() error {
			_, err := m.Lock(t.Context(), "a", append(opts, redlock.WithWait(50*time.Millisecond))...)
			return err
		}
		_ = try() // the manager learns of the waiter
		require.NoError(t, held.Unlock(t.Context()))
		for start := time.Now(); try() != nil; {
			require.Between(t, "elapsed time", time.Since(start), 0, 1500*time.Millisecond)
		}
	})
}

// A waiter that joins behind a frozen one goes on when that one's lease ends, and not at its own first renewal.
func TestQueue_JoinBehindFrozen(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
		enqueue(r, 1, opts...)[0].Freeze()
		const late = 800 * time.Millisecond
		faketime.Advance(late)
		handOver(r, held, enqueue(r, 1, opts...)[0], rig.MaxStall-late)
	})
}

// If the queue is deleted under load, every caller keeps getting turns.
func TestQueue_DeletedUnderLoad(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string][]redlock.LockOption{
		"lock": nil, "permits": {redlock.WithPermits(7)},
	}, func(t *testing.T, r *rig.Rig, opts []redlock.LockOption) {
		r.SetRoundTrip(rig.RTT)
		for i := range 5 * len(opts) { // leaves two permits
			r.MustLock(r.Manager, fmt.Sprint("a:", i), redlock.WithTTL(time.Hour))
		}
		c := &contest{r: r, hold: 20 * time.Millisecond}
		ctx := rig.WithTimeout(t, 3*time.Second)
		var turns []*atomic.Int64
		for range 7 {
			turns = append(turns, c.loop(ctx, r.Manager, opts...))
		}
		other := c.loop(ctx, r.NewManager(redlock.Config{}), opts...)
		faketime.Advance(500 * time.Millisecond)
		rig.RequireAtLeast(t, "queues", len(rig.QueueKeys(r.Nodes[0])), 1)
		rig.Each(r.Nodes, rig.DeleteQueues)
		faketime.Advance(rig.MaxStall)
		turns = append(turns, other)
		rig.Each(turns, func(own *atomic.Int64) { own.Store(0) })
		c.loops.Wait()
		for i, own := range turns {
			rig.RequireAtLeast(t, fmt.Sprint("turns of caller ", i), own.Load(), 2)
		}
	})
}

// The loss of the queue or of notifications costs the order and one renewal.
func TestQueue_Loss(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeredis.Node){
		"messages": func(n *fakeredis.Node) { n.SetMute(true) },
		"queue":    rig.DeleteQueues,
	} {
		t.Run(name, func(t *testing.T) {
			behindEachHolder(t, func(_ *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
				all := enqueue(r, 4, opts...)
				rig.Each(r.Nodes, fault)
				anyone := queued{won: make(chan *redlock.Lock, len(all))}
				for _, q := range all {
					go func() {
						select {
						case lock := <-q.won:
							anyone.won <- lock
						case <-r.T.Context().Done():
						}
					}()
				}
				for range all {
					held = handOver(r, held, anyone, 1500*time.Millisecond)
				}
			})
		})
	}
}

// A failed minority costs neither order nor time.
func TestQueue_FailedMinority(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeredis.Node){
		"dead": (*fakeredis.Node).Kill, "silent": (*fakeredis.Node).Pause, "empty": (*fakeredis.Node).StartEmpty,
	} {
		t.Run(name, func(t *testing.T) {
			behindEachHolder(t, func(_ *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
				all := enqueue(r, 3, opts...)
				rig.Each(r.Nodes[:2], fault)
				all = append(all, enqueue(r, 3, opts...)...)
				faketime.Advance(3 * time.Second) // for everyone to subscribe on a restarted node
				for _, next := range all {
					held = handOver(r, held, next, handOverTime(opts))
				}
			})
		})
	}
}

// An uncontended lock or permit creates no queue, nor do short holds within one manager.
func TestQueue_Uncontended(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		r.Nodes[0].OnCommand(func(c fakeredis.Command) fakeredis.Action {
			if slices.Contains(c.Args, "join") || c.Name == "SUBSCRIBE" {
				t.Errorf("the node received %s %q, want no use of the queue", c.Name, c.Args)
			}
			return fakeredis.Action{}
		})
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				for range 5 {
					if err := r.Do(t.Context(), "a", rig.NoWork); err != nil {
						t.Errorf("Do = %v, want nil", err)
					}
					if err := r.Do(t.Context(), "b", rig.NoWork, redlock.WithPermits(8)); err != nil {
						t.Errorf("Do with a permit = %v, want nil", err)
					}
				}
			})
		}
		callers.Wait()
		faketime.Advance(5 * rig.RTT)
		if keys := r.Nodes[0].Keys(); len(keys) > 0 {
			t.Errorf("keys = %q, want none", keys)
		}
	})
}

// A queue disappears with its last waiter, or expires if they are killed.
func TestQueue_Cleanup(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig.Rig, held *redlock.Lock, opts []redlock.LockOption) {
		wantQueues := func(want int) {
			t.Helper()
			if keys := rig.QueueKeys(r.Nodes[0]); len(keys) != want {
				t.Errorf("queues = %q, want %d", keys, want)
			}
		}
		r.MustUnlock(handOver(r, held, enqueue(r, 1, opts...)[0], time.Second))
		faketime.Advance(5 * rig.RTT)
		wantQueues(0)
		r.MustLock(r.Manager, "a", opts...)
		enqueue(r, 1, opts...)[0].Kill()
		wantQueues(1)
		faketime.Advance(rig.MaxStall)
		wantQueues(0)
	})
}

// The next waiter gets the lock however a holder from the queue has lost it. If the holder cannot wake it,
// it finds out when it renews its entry.
func TestQueue_HolderEnds(t *testing.T) {
	t.Parallel()
	const ttl = 600 * time.Millisecond
	type ending = func(r *rig.Rig, holder queued, held *redlock.Lock) (limit time.Duration)
	rig.ForEachCase(t, 3, rarePolling, map[string]ending{
		"killed":  func(_ *rig.Rig, q queued, _ *redlock.Lock) time.Duration { q.Kill(); return rig.MaxStall },
		"frozen":  func(_ *rig.Rig, q queued, _ *redlock.Lock) time.Duration { q.Freeze(); return rig.MaxStall },
		"expired": func(*rig.Rig, queued, *redlock.Lock) time.Duration { return ttl + 3*rig.RTT },
		"forced": func(r *rig.Rig, _ queued, _ *redlock.Lock) time.Duration {
			faketime.Advance(50 * time.Millisecond)
			require.NoError(t, r.ForceUnlock(r.T.Context(), "a"))
			return rig.RTT
		},
		"resumed": func(r *rig.Rig, _ queued, held *redlock.Lock) time.Duration {
			require.NoError(t, held.Detach())
			resumed, err := r.Resume(r.T.Context(), "a", held.Token())
			require.NoError(t, err)
			faketime.Advance(10 * rig.RTT)
			require.NoError(t, resumed.Unlock(r.T.Context()))
			return rig.RTT
		},
	}, func(_ *testing.T, r *rig.Rig, end ending) {
		r.SetRoundTrip(rig.RTT)
		first := r.MustLock(r.Manager, "a", redlock.WithTTL(ttl))
		all := enqueue(r, 3, redlock.WithTTL(ttl))
		held := handOver(r, first, all[0], 2*rig.RTT)
		requireTurn(r, all[1], end(r, all[0], held))
	})
}

// A contest is a number of loops that each hold "a" for a while.
type contest struct {
	r    *rig.Rig
	hold time.Duration

	turns      atomic.Int64
	mostPassed atomic.Int64
	loops      sync.WaitGroup
}

// loop starts a caller that acquires until ctx is done, and returns its count of turns.
func (c *contest) loop(ctx context.Context, m *redlock.Manager, opts ...redlock.LockOption) *atomic.Int64 {
	own := new(atomic.Int64)
	c.loops.Go(func() {
		for ctx.Err() == nil {
			before := c.turns.Load()
			start := time.Now()
			lock, err := m.Lock(ctx, "a", opts...)
			if err != nil && ctx.Err() == nil && time.Since(start) == 0 {
				c.r.T.Errorf("Lock = %v at once, want it to wait", err)
				return
			}
			if passed := c.turns.Load() - before; passed > c.mostPassed.Load() {
				c.mostPassed.Store(passed)
			}
			if err == nil {
				c.turns.Add(1)
				own.Add(1)
				faketime.Sleep(c.hold)
				if err := lock.Unlock(context.Background()); err != nil {
					c.r.T.Errorf("Unlock = %v, want nil", err)
				}
			}
		}
	})
	return own
}

// The cost of an acquisition does not grow with the waiters, and distance gives nobody an advantage.
func TestQueue_Cost(t *testing.T) {
	t.Parallel()
	for _, processes := range []int{2, 8, 64} {
		t.Run(fmt.Sprint(processes), func(t *testing.T) {
			t.Parallel()
			rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				r.SetRoundTrip(rig.RTT / 2)
				r.Nodes[0].SetJitter(rig.RTT / 4)
				c := &contest{r: r, hold: 2 * time.Millisecond}
				ctx := rig.WithTimeout(t, 2*time.Second)
				for i := range processes {
					p := r.NewProcess(redlock.Config{})
					p.SetDistance(time.Duration(i%2) * 4 * time.Millisecond)
					c.loop(ctx, p.Manager)
				}
				faketime.Advance(time.Second)
				c.mostPassed.Store(0)
				requests, turns := r.CommandCount(), c.turns.Load()
				c.loops.Wait()
				requests, turns = r.CommandCount()-requests, c.turns.Load()-turns
				rig.RequireAtLeast(t, "turns", turns, 90)
				require.Between(t, "requests per turn", float64(requests)/float64(turns), 0, 5)
				require.Between(t, "turns that passed one waiter", c.mostPassed.Load(), 0, int64(2*processes))
			})
		})
	}
}

// A manager whose callers all give up before their turn keeps its place for the later ones.
func TestQueue_ImpatientCallers(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		c := &contest{r: r, hold: 50 * time.Millisecond}
		ctx := rig.WithTimeout(t, 3*time.Second)
		for range 5 {
			c.loop(ctx, r.NewProcess(redlock.Config{}).Manager)
		}
		var own []*atomic.Int64
		for range 10 {
			faketime.Advance(10 * time.Millisecond)
			own = append(own, c.loop(ctx, r.Manager, redlock.WithWait(100*time.Millisecond)))
		}
		c.loops.Wait()
		var turns int64
		rig.Each(own, func(n *atomic.Int64) { turns += n.Load() })
		rig.RequireAtLeast(t, "turns", c.turns.Load(), 40)
		rig.RequireAtLeast(t, "turns of the impatient manager", turns, c.turns.Load()/8)
	})
}

// A caller that waits behind its own manager's holder is not overtaken by a later process.
func TestQueue_LocalWaiter(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.Manager, "a")
		early := enqueue(r, 1)[0]
		local := r.LockAsync(r.Manager, "a")
		settleWaiters()
		late := enqueue(r, 1)[0]
		require.NoError(t, handOver(r, held, early, 2*rig.RTT).Unlock(t.Context()))
		handOver(r, <-local, late, 2*rig.RTT)
	})
}

// TryLock takes a free lock although others wait, unless WithoutBarging is set. So does Lock with a wait of 0 or a
// single attempt.
func TestQueue_Barging(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.Manager, "a")
		enqueue(r, 1)[0].Freeze()
		r.MustUnlock(held)
		_, err := r.TryLock(t.Context(), "a", redlock.WithoutBarging())
		require.ErrorIs(t, err, redlock.ErrTaken)
		for _, opt := range []redlock.LockOption{redlock.WithWait(0), redlock.WithAttempts(1)} {
			start := time.Now()
			lock, err := r.Lock(t.Context(), "a", opt)
			require.NoError(t, err)
			require.Equal(t, "duration of Lock", time.Since(start), rig.RTT)
			r.MustUnlock(lock)
		}
		r.MustLock(r.Manager, "a")
		r.MustLock(r.Manager, "b", redlock.WithoutBarging())
	})
}

// Inspect lists the live waiters in order, without the holder.
func TestQueue_Inspect(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig.Rig, _ *redlock.Lock, opts []redlock.LockOption) {
		all := enqueue(r, 4, opts...)
		all[0].cancel()
		all[2].Kill()
		faketime.Advance(5 * rig.RTT)
		state, err := r.Inspect(t.Context(), "a")
		if want := []string{"waiter-1", "waiter-3"}; err != nil || state.Waiting != 2 || !slices.Equal(state.Waiters, want) {
			t.Errorf("Inspect = %+v, %v; want the waiters %q", state, err, want)
		}
	})
}

// A queue that is too long for one reply is counted in full.
func TestQueue_InspectMany(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rarePolling, func(t *testing.T, r *rig.Rig) {
		cfg := rarePolling
		cfg.Owner = strings.Repeat("x", 256)
		for range 20 {
			r.MustLock(r.Manager, "a", redlock.WithPermits(20))
		}
		for range 10 {
			m := r.NewManager(cfg)
			for range 20 {
				go func() { _, _ = m.Lock(t.Context(), "a", redlock.WithPermits(20)) }()
			}
		}
		settleWaiters()
		state, err := r.Inspect(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "Waiting", state.Waiting, 200)
		require.Between(t, "len(Waiters)", len(state.Waiters), 50, 200)
	})
}

// lastTag is the rule of Redis Cloud's standard hashing policy. Redis Cluster takes the first tag instead.
var lastTag = regexp.MustCompile(`^.*\{(.*)\}`)

// slotByLastTag returns the slot of key under that policy.
func slotByLastTag(key string) uint16 {
	if match := lastTag.FindStringSubmatch(key); match != nil {
		key = match[1]
	}
	var crc uint16 // CRC-16/XMODEM
	for _, b := range []byte(key) {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ crc>>15*0x1021
		}
	}
	return crc % 16384
}

// shardByLastTag makes n refuse a script whose keys are in different slots. It returns the refused keys so far.
func shardByLastTag(n *fakeredis.Node) (refused func() []string) {
	var mu sync.Mutex
	var all []string // guarded by mu
	n.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
		if !strings.HasPrefix(c.Name, "EVAL") {
			return a
		}
		count, _ := strconv.Atoi(c.Args[1])
		keys := c.Args[2 : 2+count]
		if slices.ContainsFunc(keys, func(key string) bool { return slotByLastTag(key) != slotByLastTag(keys[0]) }) {
			mu.Lock()
			defer mu.Unlock()
			all = append(all, keys...)
			a.Reply = "-CROSSSLOT Keys in request don't hash to the same slot\r\n"
		}
		return a
	})
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(all)
	}
}

// Readers, waiters and permits work behind a proxy that shards by a key's last hash tag. It refuses only
// a survey of permits, which is then sent key by key.
func TestQueue_LastHashTag(t *testing.T) {
	t.Parallel()
	resources := map[string]string{
		"plain": "a", "tag": "{user}:a", "two tags": "{user}:{a}", "empty tag": "a{}", "open brace": "a{b",
		"nested": "{{a}}", "infix": "{a}:queue:b",
	}
	rig.ForEachCase(t, 1, redlock.Config{}, resources, func(t *testing.T, r *rig.Rig, resource string) {
		refused := shardByLastTag(r.Nodes[0])
		handOn := func(held *redlock.Lock, opts ...redlock.LockOption) *redlock.Lock {
			won := r.LockAsync(r.NewManager(redlock.Config{}), resource, opts...)
			faketime.Advance(2 * time.Second)
			r.MustExtend(held, time.Minute)
			listing, err := r.List(t.Context(), resource)
			require.NoError(t, err)
			require.Equal(t, "the first listed resource", listing.Locks[0].Resource, resource)
			require.Equal(t, "its waiters", listing.Locks[0].Waiting, 1)
			r.MustUnlock(held)
			return <-won
		}
		writer := handOn(r.MustLock(r.Manager, resource, asReader))
		r.MustUnlock(handOn(writer, asReader))
		r.MustLock(r.Manager, resource, asReader)
		require.NoError(t, r.ForceUnlock(t.Context(), resource))
		require.Equal(t, "refused keys", fmt.Sprint(refused()), "[]")

		permit := redlock.WithPermits(2)
		r.MustLock(r.Manager, resource, permit)
		r.MustUnlock(handOn(r.MustLock(r.Manager, resource, permit), permit))
		for _, key := range refused() {
			require.Equal(t, "a refused key without its number", strings.TrimRight(key, "01"), resource+":")
		}
	})
}

// A waiter that is woken before the reply to its renewal arrives does not believe that reply.
func TestQueue_WakeOvertakesReply(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rarePolling, func(t *testing.T, r *rig.Rig) {
		const replyDelay = 20 * time.Millisecond
		held := r.MustLock(r.Manager, "a", redlock.WithTTL(time.Hour))
		first := enqueue(r, 1)[0]

		slow := r.Net.NewHost() // for the connection that carries the commands
		slow.Path(r.Nodes[0]).SetDelay(0, replyDelay)
		var dials atomic.Int64
		dial := func(ctx context.Context, network, to string) (net.Conn, error) {
			if dials.Add(1) == 1 {
				return slow.DialContext(ctx, network, to)
			}
			return r.Net.DialContext(ctx, network, to)
		}
		cfg := rarePolling
		cfg.Owner = "second"
		cfg.Nodes = []redlock.Node{{Host: rig.NodeHost(0), Dialer: dial}}
		won := r.LockAsync(r.NewManager(cfg), "a")
		faketime.Advance(500 * time.Millisecond)

		renewed := make(chan struct{}, 1)
		r.Nodes[0].OnCommand(func(c fakeredis.Command) (pass fakeredis.Action) {
			if slices.Contains(c.Args, "join") && strings.Contains(strings.Join(c.Args, " "), "@second") && len(renewed) == 0 {
				renewed <- struct{}{}
			}
			return pass
		})
		require.Receive(t, "a renewal", renewed)
		first.cancel()
		faketime.Advance(5 * replyDelay)
		start := time.Now()
		r.MustUnlock(held)
		require.Receive(t, "the lock", won)
		require.Between(t, "the time of the handoff", time.Since(start), 0, 2*replyDelay)
	})
}

// When Unlock returns, the next waiter has been woken, even if that takes longer than the release.
func TestQueue_SlowHandoff(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rarePolling, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		permit := redlock.WithPermits(1)
		held := r.MustLock(r.Manager, "a", permit)
		r.Nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if slices.Contains(c.Args, "released") {
				a.Delay = 20 * rig.RTT
			}
			return a
		})
		start := time.Now()
		require.NoError(t, held.Unlock(t.Context()))
		require.Equal(t, "the time of Unlock", time.Since(start), 21*rig.RTT)
	})
}

// A waiter whose attempts reach no quorum lets the next one go on at once.
func TestQueue_FirstCannotWrite(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rarePolling, func(t *testing.T, r *rig.Rig) {
		r.SetRoundTrip(rig.RTT)
		held := r.MustLock(r.Manager, "a")
		next := enqueue(r, 2)[1]
		r.Nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if slices.Contains(c.Args, "10000") && strings.Contains(strings.Join(c.Args, " "), "@waiter-0") {
				a.Reply = "-ERR not for this process\r\n"
			}
			return a
		})
		handOver(r, held, next, 10*rig.RTT)
	})
}

// After an outage, all callers of a manager that wait for permits return to the queue, and not only the first.
func TestQueue_RejoinAfterOutage(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		const permits = 3
		for i := range permits {
			r.Nodes[0].Set(fmt.Sprint("a:", i), "theirs", time.Hour)
		}
		r.Nodes[0].Kill()
		for range permits {
			go func() { _, _ = r.Lock(t.Context(), "a", redlock.WithPermits(permits), redlock.WithWait(time.Hour)) }()
		}
		faketime.Advance(5 * time.Second)
		r.Nodes[0].Start()
		faketime.Advance(rig.MaxGrace + rig.RecoveryTime)
		state, err := r.Inspect(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "state.Waiting", state.Waiting, permits)
	})
}

// A waiter that is woken too late for an attempt passes its turn to one that has tried before, and is in its backoff.
func TestQueue_TurnPassedOn(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, rarePolling, func(t *testing.T, r *rig.Rig) {
		const deadline = 500 * time.Millisecond
		r.SetRoundTrip(rig.RTT)
		r.Connect()
		permit := redlock.WithPermits(1)
		held := r.MustLock(r.NewManager(rarePolling), "a", permit)
		ctx := rig.WithTimeout(t, deadline)
		go func() { _, _ = r.Lock(ctx, "a", permit) }()
		faketime.Advance(rig.RTT / 4)
		won := r.LockAsync(r.Manager, "a", permit)
		faketime.Advance(deadline - 3*rig.RTT)
		start := time.Now()
		r.MustUnlock(held)
		require.Receive(t, "the second caller's permit", won)
		require.Between(t, "the time of the handoff", time.Since(start), 0, 10*rig.RTT)
	})
}
