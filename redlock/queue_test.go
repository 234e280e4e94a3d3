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
	"github.com/redlock-go/redlock/redlock"
)

// A queued is a process that waits for "a".
type queued struct {
	*process
	cancel context.CancelFunc
	won    chan *redlock.Lock
}

// enqueue starts n waiting processes, one after the other.
func enqueue(r *rig, n int, opts ...redlock.LockOption) []queued {
	var all []queued
	for i := range n {
		cfg := rarePolling
		cfg.Owner = fmt.Sprint("waiter-", i)
		ctx, cancel := context.WithCancel(r.t.Context())
		q := queued{r.newProcess(cfg), cancel, make(chan *redlock.Lock, 1)}
		go func() {
			if lock, err := q.Lock(ctx, "a", opts...); err == nil {
				q.won <- lock
			}
		}()
		faketime.Advance(10 * rtt)
		all = append(all, q)
	}
	return all
}

type acquirer = func(*rig, ...redlock.LockOption) *redlock.Lock

// holders are the ways in which a process can have come to hold "a".
var holders = map[string]acquirer{
	"uncontended holder": func(r *rig, opts ...redlock.LockOption) *redlock.Lock {
		return r.mustLock(r.Manager, "a", opts...)
	},
	"holder from the queue": func(r *rig, opts ...redlock.LockOption) *redlock.Lock {
		first := r.mustLock(r.newManager(rarePolling), "a", opts...)
		next := enqueue(r, 1, opts...)[0]
		require.NoError(r.t, first.Unlock(r.t.Context()))
		return <-next.won
	},
}

// behindEachHolder runs f on five nodes with each kind of holder, for a lock and for a single permit.
func behindEachHolder(t *testing.T, f func(t *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption)) {
	for name, opts := range map[string][]redlock.LockOption{
		"lock": {redlock.WithTTL(time.Hour)}, "permit": {redlock.WithTTL(time.Hour), redlock.WithPermits(1)},
	} {
		t.Run(name, func(t *testing.T) {
			forEachCase(t, 5, rarePolling, holders, func(t *testing.T, r *rig, hold acquirer) {
				r.setRoundTrip(rtt)
				f(t, r, hold(r, opts...), opts)
			})
		})
	}
}

// handOver releases held, and returns the lock of next if that gets it in time.
func handOver(r *rig, held *redlock.Lock, next queued, limit time.Duration) *redlock.Lock {
	r.t.Helper()
	faketime.Advance(5 * rtt) // a new first waiter may still be subscribing
	go func() { _ = held.Unlock(context.Background()) }()
	return requireTurn(r, next, limit)
}

// requireTurn requires that next acquires the lock within limit, and returns it.
func requireTurn(r *rig, next queued, limit time.Duration) *redlock.Lock {
	r.t.Helper()
	select {
	case lock := <-next.won:
		return lock
	case <-time.After(limit + 1):
		r.t.Fatalf("the next waiter does not have the lock after %v", limit)
		return nil
	}
}

// handOverTime is what a handoff may take: a round trip for the release and the wake-up, one for the attempt,
// and one for a retry that is in flight. An attempt for a permit starts with a survey.
func handOverTime(opts []redlock.LockOption) time.Duration {
	return time.Duration(1+2*len(opts)) * rtt
}

// Processes are served in the order of their arrival, each without delay.
func TestQueue_Order(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(_ *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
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
		"killed":   func(q queued) { q.kill() },
		"closed":   func(q queued) { _ = q.Close(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			behindEachHolder(t, func(t *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
				all := enqueue(r, 12, opts...)
				for _, q := range all[:10] {
					fate(q)
				}
				faketime.Advance(5 * rtt)
				limit := handOverTime(opts) + rtt
				if strings.HasSuffix(t.Name(), "killed/lock/uncontended_holder") {
					limit = maxStall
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
	for delay := time.Duration(0); delay < 3*rtt; delay += rtt / 4 {
		behindEachHolder(t, func(_ *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
			all := enqueue(r, 2, opts...)
			go func() { _ = held.Unlock(context.Background()) }()
			faketime.Advance(delay)
			all[0].cancel()
			faketime.Advance(1)
			if len(all[0].won) == 0 {
				requireTurn(r, all[1], 4*rtt)
			}
		})
	}
}

// Frozen waiters, wherever they are in the queue, cost 1.5s in total. The others keep their order.
func TestQueue_FrozenWaiters(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
		var live []queued
		for i, q := range enqueue(r, 30, opts...) {
			if i%6 == 5 {
				live = append(live, q)
			} else {
				q.freeze()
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
	behindEachHolder(t, func(t *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
		enqueue(r, 1, opts...)[0].freeze()
		m := r.newManager(rarePolling)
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
	behindEachHolder(t, func(t *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
		enqueue(r, 1, opts...)[0].freeze()
		const late = 800 * time.Millisecond
		faketime.Advance(late)
		handOver(r, held, enqueue(r, 1, opts...)[0], maxStall-late)
	})
}

// If the queue is deleted under load, every caller keeps getting turns.
func TestQueue_DeletedUnderLoad(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, redlock.Config{}, map[string][]redlock.LockOption{
		"lock": nil, "permits": {redlock.WithPermits(7)},
	}, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		r.setRoundTrip(rtt)
		for i := range 5 * len(opts) { // leaves two permits
			r.mustLock(r.Manager, fmt.Sprint("a:", i), redlock.WithTTL(time.Hour))
		}
		c := &contest{r: r, hold: 20 * time.Millisecond}
		ctx := withTimeout(t, 3*time.Second)
		var turns []*atomic.Int64
		for range 7 {
			turns = append(turns, c.loop(ctx, r.Manager, opts...))
		}
		other := c.loop(ctx, r.newManager(redlock.Config{}), opts...)
		faketime.Advance(500 * time.Millisecond)
		requireAtLeast(t, "queues", len(queueKeys(r.nodes[0])), 1)
		each(r.nodes, deleteQueues)
		faketime.Advance(maxStall)
		turns = append(turns, other)
		each(turns, func(own *atomic.Int64) { own.Store(0) })
		c.loops.Wait()
		for i, own := range turns {
			requireAtLeast(t, fmt.Sprint("turns of caller ", i), own.Load(), 2)
		}
	})
}

func deleteQueues(n *fakeredis.Node) { each(queueKeys(n), func(key string) { n.Do("DEL", key) }) }

// The loss of the queue or of notifications costs the order and one renewal.
func TestQueue_Loss(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeredis.Node){
		"messages": func(n *fakeredis.Node) { n.SetMute(true) },
		"queue":    deleteQueues,
	} {
		t.Run(name, func(t *testing.T) {
			behindEachHolder(t, func(_ *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
				all := enqueue(r, 4, opts...)
				each(r.nodes, fault)
				anyone := queued{won: make(chan *redlock.Lock, len(all))}
				for _, q := range all {
					go func() {
						select {
						case lock := <-q.won:
							anyone.won <- lock
						case <-r.t.Context().Done():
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
			behindEachHolder(t, func(_ *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
				all := enqueue(r, 3, opts...)
				each(r.nodes[:2], fault)
				all = append(all, enqueue(r, 3, opts...)...)
				faketime.Advance(3 * time.Second) // for everyone to subscribe on a restarted node
				for _, next := range all {
					held = handOver(r, held, next, handOverTime(opts))
				}
			})
		})
	}
}

func queueKeys(n *fakeredis.Node) []string {
	return slices.DeleteFunc(n.Keys(), func(key string) bool { return !strings.Contains(key, ":queue:") })
}

// An uncontended lock or permit creates no queue, nor do short holds within one manager.
func TestQueue_Uncontended(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		r.nodes[0].OnCommand(func(c fakeredis.Command) fakeredis.Action {
			if slices.Contains(c.Args, "join") || c.Name == "SUBSCRIBE" {
				t.Errorf("the node received %s %q, want no use of the queue", c.Name, c.Args)
			}
			return fakeredis.Action{}
		})
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				for range 5 {
					if err := r.Do(t.Context(), "a", noWork); err != nil {
						t.Errorf("Do = %v, want nil", err)
					}
					if err := r.Do(t.Context(), "b", noWork, redlock.WithPermits(8)); err != nil {
						t.Errorf("Do with a permit = %v, want nil", err)
					}
				}
			})
		}
		callers.Wait()
		faketime.Advance(5 * rtt)
		if keys := r.nodes[0].Keys(); len(keys) > 0 {
			t.Errorf("keys = %q, want none", keys)
		}
	})
}

// A queue disappears with its last waiter, or expires if they are killed.
func TestQueue_Cleanup(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig, held *redlock.Lock, opts []redlock.LockOption) {
		wantQueues := func(want int) {
			t.Helper()
			if keys := queueKeys(r.nodes[0]); len(keys) != want {
				t.Errorf("queues = %q, want %d", keys, want)
			}
		}
		r.mustUnlock(handOver(r, held, enqueue(r, 1, opts...)[0], time.Second))
		faketime.Advance(5 * rtt)
		wantQueues(0)
		r.mustLock(r.Manager, "a", opts...)
		enqueue(r, 1, opts...)[0].kill()
		wantQueues(1)
		faketime.Advance(maxStall)
		wantQueues(0)
	})
}

// The next waiter gets the lock however a holder from the queue has lost it. If the holder cannot wake it,
// it finds out when it renews its entry.
func TestQueue_HolderEnds(t *testing.T) {
	t.Parallel()
	const ttl = 600 * time.Millisecond
	type ending = func(r *rig, holder queued, held *redlock.Lock) (limit time.Duration)
	forEachCase(t, 3, rarePolling, map[string]ending{
		"killed":  func(_ *rig, q queued, _ *redlock.Lock) time.Duration { q.kill(); return maxStall },
		"frozen":  func(_ *rig, q queued, _ *redlock.Lock) time.Duration { q.freeze(); return maxStall },
		"expired": func(*rig, queued, *redlock.Lock) time.Duration { return ttl + 3*rtt },
		"forced": func(r *rig, _ queued, _ *redlock.Lock) time.Duration {
			faketime.Advance(50 * time.Millisecond)
			require.NoError(t, r.ForceUnlock(r.t.Context(), "a"))
			return rtt
		},
		"resumed": func(r *rig, _ queued, held *redlock.Lock) time.Duration {
			require.NoError(t, held.Detach())
			resumed, err := r.Resume(r.t.Context(), "a", held.Token())
			require.NoError(t, err)
			faketime.Advance(10 * rtt)
			require.NoError(t, resumed.Unlock(r.t.Context()))
			return rtt
		},
	}, func(_ *testing.T, r *rig, end ending) {
		r.setRoundTrip(rtt)
		first := r.mustLock(r.Manager, "a", redlock.WithTTL(ttl))
		all := enqueue(r, 3, redlock.WithTTL(ttl))
		held := handOver(r, first, all[0], 2*rtt)
		requireTurn(r, all[1], end(r, all[0], held))
	})
}

// A contest is a number of loops that each hold "a" for a while.
type contest struct {
	r    *rig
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
				c.r.t.Errorf("Lock = %v at once, want it to wait", err)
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
					c.r.t.Errorf("Unlock = %v, want nil", err)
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
			bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
				r.setRoundTrip(rtt / 2)
				r.nodes[0].SetJitter(rtt / 4)
				c := &contest{r: r, hold: 2 * time.Millisecond}
				ctx := withTimeout(t, 2*time.Second)
				for i := range processes {
					p := r.newProcess(redlock.Config{})
					p.setDistance(time.Duration(i%2) * 4 * time.Millisecond)
					c.loop(ctx, p.Manager)
				}
				faketime.Advance(time.Second)
				c.mostPassed.Store(0)
				requests, turns := r.commandCount(), c.turns.Load()
				c.loops.Wait()
				requests, turns = r.commandCount()-requests, c.turns.Load()-turns
				requireAtLeast(t, "turns", turns, 90)
				require.Between(t, "requests per turn", float64(requests)/float64(turns), 0, 5)
				require.Between(t, "turns that passed one waiter", c.mostPassed.Load(), 0, int64(2*processes))
			})
		})
	}
}

// A manager whose callers all give up before their turn keeps its place for the later ones.
func TestQueue_ImpatientCallers(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		c := &contest{r: r, hold: 50 * time.Millisecond}
		ctx := withTimeout(t, 3*time.Second)
		for range 5 {
			c.loop(ctx, r.newProcess(redlock.Config{}).Manager)
		}
		var own []*atomic.Int64
		for range 10 {
			faketime.Advance(10 * time.Millisecond)
			own = append(own, c.loop(ctx, r.Manager, redlock.WithWait(100*time.Millisecond)))
		}
		c.loops.Wait()
		var turns int64
		each(own, func(n *atomic.Int64) { turns += n.Load() })
		requireAtLeast(t, "turns", c.turns.Load(), 40)
		requireAtLeast(t, "turns of the impatient manager", turns, c.turns.Load()/8)
	})
}

// A caller that waits behind its own manager's holder is not overtaken by a later process.
func TestQueue_LocalWaiter(t *testing.T) {
	t.Parallel()
	bubble(t, 3, rarePolling, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		held := r.mustLock(r.Manager, "a")
		early := enqueue(r, 1)[0]
		local := r.lockAsync(r.Manager, "a")
		settleWaiters()
		late := enqueue(r, 1)[0]
		require.NoError(t, handOver(r, held, early, 2*rtt).Unlock(t.Context()))
		handOver(r, <-local, late, 2*rtt)
	})
}

// TryLock takes a free lock although others wait, unless WithoutBarging is set. So does Lock with a wait of 0 or a
// single attempt.
func TestQueue_Barging(t *testing.T) {
	t.Parallel()
	bubble(t, 3, rarePolling, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		held := r.mustLock(r.Manager, "a")
		enqueue(r, 1)[0].freeze()
		r.mustUnlock(held)
		_, err := r.TryLock(t.Context(), "a", redlock.WithoutBarging())
		require.ErrorIs(t, err, redlock.ErrTaken)
		for _, opt := range []redlock.LockOption{redlock.WithWait(0), redlock.WithAttempts(1)} {
			start := time.Now()
			lock, err := r.Lock(t.Context(), "a", opt)
			require.NoError(t, err)
			require.Equal(t, "duration of Lock", time.Since(start), rtt)
			r.mustUnlock(lock)
		}
		r.mustLock(r.Manager, "a")
		r.mustLock(r.Manager, "b", redlock.WithoutBarging())
	})
}

// Inspect lists the live waiters in order, without the holder.
func TestQueue_Inspect(t *testing.T) {
	t.Parallel()
	behindEachHolder(t, func(t *testing.T, r *rig, _ *redlock.Lock, opts []redlock.LockOption) {
		all := enqueue(r, 4, opts...)
		all[0].cancel()
		all[2].kill()
		faketime.Advance(5 * rtt)
		state, err := r.Inspect(t.Context(), "a")
		if want := []string{"waiter-1", "waiter-3"}; err != nil || state.Waiting != 2 || !slices.Equal(state.Waiters, want) {
			t.Errorf("Inspect = %+v, %v; want the waiters %q", state, err, want)
		}
	})
}

// A queue that is too long for one reply is counted in full.
func TestQueue_InspectMany(t *testing.T) {
	t.Parallel()
	bubble(t, 1, rarePolling, func(t *testing.T, r *rig) {
		cfg := rarePolling
		cfg.Owner = strings.Repeat("x", 256)
		for range 20 {
			r.mustLock(r.Manager, "a", redlock.WithPermits(20))
		}
		for range 10 {
			m := r.newManager(cfg)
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
	forEachCase(t, 1, redlock.Config{}, resources, func(t *testing.T, r *rig, resource string) {
		refused := shardByLastTag(r.nodes[0])
		handOn := func(held *redlock.Lock, opts ...redlock.LockOption) *redlock.Lock {
			won := r.lockAsync(r.newManager(redlock.Config{}), resource, opts...)
			faketime.Advance(2 * time.Second)
			r.mustExtend(held, time.Minute)
			listing, err := r.List(t.Context(), resource)
			require.NoError(t, err)
			require.Equal(t, "the first listed resource", listing.Locks[0].Resource, resource)
			require.Equal(t, "its waiters", listing.Locks[0].Waiting, 1)
			r.mustUnlock(held)
			return <-won
		}
		writer := handOn(r.mustLock(r.Manager, resource, asReader))
		r.mustUnlock(handOn(writer, asReader))
		r.mustLock(r.Manager, resource, asReader)
		require.NoError(t, r.ForceUnlock(t.Context(), resource))
		require.Equal(t, "refused keys", fmt.Sprint(refused()), "[]")

		permit := redlock.WithPermits(2)
		r.mustLock(r.Manager, resource, permit)
		r.mustUnlock(handOn(r.mustLock(r.Manager, resource, permit), permit))
		for _, key := range refused() {
			require.Equal(t, "a refused key without its number", strings.TrimRight(key, "01"), resource+":")
		}
	})
}

// A waiter that is woken before the reply to its renewal arrives does not believe that reply.
func TestQueue_WakeOvertakesReply(t *testing.T) {
	t.Parallel()
	bubble(t, 1, rarePolling, func(t *testing.T, r *rig) {
		const replyDelay = 20 * time.Millisecond
		held := r.mustLock(r.Manager, "a", redlock.WithTTL(time.Hour))
		first := enqueue(r, 1)[0]

		slow := r.net.NewHost() // for the connection that carries the commands
		slow.Path(r.nodes[0]).SetDelay(0, replyDelay)
		var dials atomic.Int64
		dial := func(ctx context.Context, network, to string) (net.Conn, error) {
			if dials.Add(1) == 1 {
				return slow.DialContext(ctx, network, to)
			}
			return r.net.DialContext(ctx, network, to)
		}
		cfg := rarePolling
		cfg.Owner = "second"
		cfg.Nodes = []redlock.Node{{Host: nodeHost(0), Dialer: dial}}
		won := r.lockAsync(r.newManager(cfg), "a")
		faketime.Advance(500 * time.Millisecond)

		renewed := make(chan struct{}, 1)
		r.nodes[0].OnCommand(func(c fakeredis.Command) (pass fakeredis.Action) {
			if slices.Contains(c.Args, "join") && strings.Contains(strings.Join(c.Args, " "), "@second") && len(renewed) == 0 {
				renewed <- struct{}{}
			}
			return pass
		})
		require.Receive(t, "a renewal", renewed)
		first.cancel()
		faketime.Advance(5 * replyDelay)
		start := time.Now()
		r.mustUnlock(held)
		require.Receive(t, "the lock", won)
		require.Between(t, "the time of the handoff", time.Since(start), 0, 2*replyDelay)
	})
}

// When Unlock returns, the next waiter has been woken, even if that takes longer than the release.
func TestQueue_SlowHandoff(t *testing.T) {
	t.Parallel()
	bubble(t, 1, rarePolling, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		permit := redlock.WithPermits(1)
		held := r.mustLock(r.Manager, "a", permit)
		r.nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if slices.Contains(c.Args, "released") {
				a.Delay = 20 * rtt
			}
			return a
		})
		start := time.Now()
		require.NoError(t, held.Unlock(t.Context()))
		require.Equal(t, "the time of Unlock", time.Since(start), 21*rtt)
	})
}

// A waiter whose attempts reach no quorum lets the next one go on at once.
func TestQueue_FirstCannotWrite(t *testing.T) {
	t.Parallel()
	bubble(t, 1, rarePolling, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		held := r.mustLock(r.Manager, "a")
		next := enqueue(r, 2)[1]
		r.nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if slices.Contains(c.Args, "10000") && strings.Contains(strings.Join(c.Args, " "), "@waiter-0") {
				a.Reply = "-ERR not for this process\r\n"
			}
			return a
		})
		handOver(r, held, next, 10*rtt)
	})
}

// After an outage, all callers of a manager that wait for permits return to the queue, and not only the first.
func TestQueue_RejoinAfterOutage(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		const permits = 3
		for i := range permits {
			r.nodes[0].Set(fmt.Sprint("a:", i), "theirs", time.Hour)
		}
		r.nodes[0].Kill()
		for range permits {
			go func() { _, _ = r.Lock(t.Context(), "a", redlock.WithPermits(permits), redlock.WithWait(time.Hour)) }()
		}
		faketime.Advance(5 * time.Second)
		r.nodes[0].Start()
		faketime.Advance(maxGrace + recoveryTime)
		state, err := r.Inspect(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "state.Waiting", state.Waiting, permits)
	})
}

// A waiter that is woken too late for an attempt passes its turn to one that has tried before, and is in its backoff.
func TestQueue_TurnPassedOn(t *testing.T) {
	t.Parallel()
	bubble(t, 1, rarePolling, func(t *testing.T, r *rig) {
		const deadline = 500 * time.Millisecond
		r.setRoundTrip(rtt)
		r.connect()
		permit := redlock.WithPermits(1)
		held := r.mustLock(r.newManager(rarePolling), "a", permit)
		ctx := withTimeout(t, deadline)
		go func() { _, _ = r.Lock(ctx, "a", permit) }()
		faketime.Advance(rtt / 4)
		won := r.lockAsync(r.Manager, "a", permit)
		faketime.Advance(deadline - 3*rtt)
		start := time.Now()
		r.mustUnlock(held)
		require.Receive(t, "the second caller's permit", won)
		require.Between(t, "the time of the handoff", time.Since(start), 0, 10*rtt)
	})
}
