package redlock_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A fencedStore is a resource that rejects a fencing token lower than the highest that it has seen.
type fencedStore struct {
	mu      sync.Mutex
	highest uint64
}

func (v *fencedStore) write(fence uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if fence < v.highest {
		return false
	}
	v.highest = fence
	return true
}

// advanceFences sets all fencing counters of a node to those of a clock that is ahead by d.
func advanceFences(node *fakeredis.Node, d time.Duration) {
	ahead := strconv.FormatInt(time.Now().Add(d).UnixMicro(), 10)
	for counter := range 1024 {
		node.Do("HSET", "redlock:{fence}", strconv.Itoa(counter), ahead)
	}
}

// requireFenceAfter requires that the fencing token of lock is greater than previous.
func requireFenceAfter(t *testing.T, lock *redlock.Lock, previous uint64) {
	t.Helper()
	if lock.Fence() <= previous {
		t.Fatalf("Fence = %d, want more than %d", lock.Fence(), previous)
	}
}

// Each holder has a higher fencing token than all before it, despite clock jumps, delays and restarts.
func TestFence_Increases(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2 * *rounds) {
		cfg := redlock.Config{TTL: time.Second}
		if seed%2 == 1 { // then nodes may restart without their data, too
			cfg.RestartGuard = 2 * time.Second
		}
		rig.Bubble(t, 3, cfg, func(t *testing.T, r *rig.Rig) {
			rng := rand.New(rand.NewPCG(seed, 15))
			managers := []*redlock.Manager{r.Manager, r.NewManager(cfg)}
			last := uint64(0)
			for range 15 {
				node := r.Nodes[rng.IntN(3)]
				switch rng.IntN(6) {
				case 0:
					node.AdvanceClock(time.Duration(rng.Int64N(int64(2*time.Hour)))*2 - 2*time.Hour)
				case 1:
					node.SetDelay(time.Duration(rng.IntN(int(30*time.Millisecond))), 0)
				case 2:
					node.Kill()
					if cfg.RestartGuard > 0 {
						node.StartEmpty()
					} else {
						node.Start()
					}
				}
				lock, err := managers[rng.IntN(2)].Lock(t.Context(), "a", redlock.WithFence())
				for errors.Is(err, redlock.ErrNoQuorum) && cfg.RestartGuard > 0 { // two are quarantined
					lock, err = r.Lock(t.Context(), "a", redlock.WithFence())
				}
				if err != nil {
					t.Fatalf("seed %d: Lock = %v, want a lock", seed, err)
				}
				requireFenceAfter(t, lock, last)
				last = lock.Fence()
				if rng.IntN(3) > 0 {
					_ = lock.Unlock(t.Context())
				}
			}
		})
	}
}

// The next holder has a higher fencing token whichever majority grants it, because the token is
// written back to the nodes that proposed a lower one.
func TestFence_OtherMajority(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		advanceFences(r.Nodes[0], time.Hour)
		r.Connect()
		r.Nodes[2].SetDelay(0, time.Millisecond)
		first := r.MustLock(r.Manager, "a", redlock.WithFence())
		r.MustUnlock(first)
		r.Nodes[0].Kill()
		requireFenceAfter(t, r.MustLock(r.Manager, "a", redlock.WithFence()), first.Fence())
	})
}

// A lock keeps its fencing token through extension, renewal, repair and Resume.
func TestFence_Stable(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithFence(), redlock.WithAutoRenew(), redlock.WithTTL(time.Minute))
		fence := lock.Fence()
		r.Nodes[0].FlushAll()
		r.MustExtend(lock, 2*time.Minute)
		faketime.Advance(5 * time.Minute)
		r.RequireKeys("a", 3)
		state, err := r.Inspect(t.Context(), "a")
		if err != nil || state.Fence != fence || state.Token != lock.Token() || lock.Fence() != fence || !lock.Valid() {
			t.Errorf("Inspect = %+v, %v; want a valid lock with the fencing token %d", state, err, fence)
		}
		require.NoError(t, lock.Detach())
		resumed, err := r.Resume(t.Context(), "a", lock.Token(), redlock.WithFence())
		require.NoError(t, err)
		require.Equal(t, "Fence after Resume", resumed.Fence(), fence)
		r.MustUnlock(resumed)
		r.RequireKeys("a", 0)
	})
}

// Resume recovers the fencing token from any majority.
func TestFence_ResumeNodeDown(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]redlock.LockOption{
		"TTL": redlock.WithTTL(time.Hour), "no expiry": redlock.WithNoExpiry(),
	}, func(t *testing.T, r *rig.Rig, expiry redlock.LockOption) {
		advanceFences(r.Nodes[0], 5*time.Second)
		r.Connect()
		r.Nodes[2].SetDelay(0, 10*time.Millisecond) // it misses the write-back of the fencing token
		lock := r.MustLock(r.Manager, "a", redlock.WithFence(), expiry)
		faketime.Advance(2 * time.Minute) // what does not expire has been confirmed, there too
		require.NoError(t, lock.Detach())
		r.Nodes[0].Kill()
		faketime.Advance(time.Second)
		resumed, err := r.NewManager(redlock.Config{}).Resume(t.Context(), "a", lock.Token(), redlock.WithFence())
		require.NoError(t, err)
		requireFenceAfter(t, lock, 0)
		require.Equal(t, "Fence after Resume", resumed.Fence(), lock.Fence())
	})
}

// A caller-chosen token gets a higher fencing token each time it is used.
func TestFence_ReusedToken(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		opts := []redlock.LockOption{redlock.WithToken("mine"), redlock.WithFence()}
		first := r.MustLock(r.Manager, "a", opts...)
		_, err := r.NewManager(redlock.Config{}).TryLock(t.Context(), "a", opts...)
		require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
		r.MustUnlock(first)
		requireFenceAfter(t, r.MustLock(r.Manager, "a", opts...), first.Fence())
	})
}

// Locks with and without a fencing token exclude each other.
func TestFence_ExcludesPlainLocks(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		other := r.NewManager(redlock.Config{})
		for _, opts := range [][]redlock.LockOption{{redlock.WithFence()}, nil} {
			lock := r.MustLock(r.Manager, "a", opts...)
			for _, tried := range [][]redlock.LockOption{{redlock.WithFence()}, nil} {
				_, err := other.TryLock(t.Context(), "a", tried...)
				require.ErrorIs(t, err, redlock.ErrTaken)
			}
			r.MustUnlock(lock)
		}
	})
}

// All resources share one key with at most 1024 counters.
func TestFence_BoundedCounters(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for i := range 1100 {
			r.MustUnlock(r.MustLock(r.Manager, fmt.Sprint(i), redlock.WithFence()))
		}
		var keys, counters int
		_, err := fmt.Sscanf(r.Nodes[0].Do("DBSIZE")+r.Nodes[0].Do("HLEN", "redlock:{fence}"), ":%d\r\n:%d", &keys, &counters)
		require.NoError(t, err)
		require.Equal(t, "keys", keys, 1)
		require.Between(t, "counters", counters, 1, 1024)
	})
}

// A resource that checks fencing tokens rejects the write of a holder that was paused beyond its TTL.
// The run must contain such writes.
func TestFence_PausedHolder(t *testing.T) {
	t.Parallel()
	stale := 0
	for seed := range uint64(2 * *rounds) {
		rig.Bubble(t, 3, redlock.Config{TTL: 100 * time.Millisecond}, func(t *testing.T, r *rig.Rig) {
			var protected fencedStore
			var mu sync.Mutex
			var order []uint64 // of the writes that were accepted
			newest := uint64(0)
			var work sync.WaitGroup
			for worker := range uint64(3) {
				m := r.NewManager(redlock.Config{TTL: 100 * time.Millisecond})
				work.Go(func() {
					rng := rand.New(rand.NewPCG(seed, worker))
					for range 10 {
						lock, err := m.Lock(t.Context(), "a", redlock.WithFence())
						if err != nil {
							t.Errorf("Lock = %v, want a lock", err)
							return
						}
						if rng.IntN(3) == 0 {
							faketime.Sleep(time.Duration(rng.IntN(int(300 * time.Millisecond)))) // it is stopped
						}
						mu.Lock()
						if lock.Fence() < newest {
							stale++
						}
						newest = max(newest, lock.Fence())
						if protected.write(lock.Fence()) {
							order = append(order, lock.Fence())
						}
						mu.Unlock()
						_ = lock.Unlock(t.Context())
					}
				})
			}
			work.Wait()
			if !slices.IsSorted(order) {
				t.Errorf("seed %d: the resource accepted the fencing tokens %d, want them in order", seed, order)
			}
		})
	}
	t.Logf("without the check, %d of %d writes would have come from a stale holder", stale, 60**rounds)
	if stale == 0 {
		t.Error("no holder was late: this proves nothing")
	}
}

// If too few nodes store the fencing token, the error reports the votes.
func TestFence_NoQuorum(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		advanceFences(r.Nodes[0], time.Hour)
		r.Nodes[2].Set("a", "another's", 0)
		r.Connect()
		rig.Each(r.Nodes[:2], func(node *fakeredis.Node) { node.SetDelay(0, 10*time.Millisecond) })
		asked := 0
		r.Nodes[1].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if strings.HasPrefix(c.Name, "EVAL") {
				asked++
				a.Drop = asked > 1 // the write-back of the fencing token
			}
			return a
		})
		_, err := r.TryLock(t.Context(), "a", redlock.WithFence())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, "(1 yes, 1 no, 1 failed of 3 nodes)")
	})
}

// A late grant does not change the fence while a node is down.
func TestFence_LateGrantNodeDown(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		advanceFences(r.Nodes[2], time.Hour)
		r.Connect()
		r.Nodes[2].SetDelay(0, 300*time.Millisecond)
		l := r.MustLock(r.Manager, "a", redlock.WithFence(), rig.JobToken)
		faketime.Advance(time.Second)
		r.ClearFaults(2)
		r.Nodes[0].Kill()
		s, err := r.Inspect(t.Context(), "a")
		if err != nil || s.Fence != l.Fence() {
			t.Errorf("Inspect = fencing token %d, %v; want %d", s.Fence, err, l.Fence())
		}
		require.NoError(t, l.Detach())
	})
}

// After a loss of data, a caller that was slow to connect still gets a higher fencing token.
func TestFence_SlowCallerAfterRestart(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		slow := r.NewProcess(redlock.Config{})
		slow.Freeze()
		won := r.LockAsync(slow.Manager, "a", redlock.WithFence())
		faketime.Advance(100 * time.Millisecond)
		previous := r.MustLock(r.Manager, "a", redlock.WithFence())
		r.MustUnlock(previous)
		faketime.Advance(100 * time.Millisecond)
		rig.Each(r.Nodes, (*fakeredis.Node).StartEmpty)
		rig.Each(slow.Paths, func(path *fakeredis.Path) { path.Stall(false) })
		requireFenceAfter(t, <-won, previous.Fence())
	})
}

// A late grant with a higher fencing token does not change the lock's token.
func TestFence_LateGrant(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]bool{"late reply": false, "lost reply": true},
		func(t *testing.T, r *rig.Rig, lost bool) {
			advanceFences(r.Nodes[2], time.Hour)
			r.Connect()
			r.Nodes[2].SetDelay(10*time.Millisecond, 0)
			r.Nodes[2].DropReplies(lost)
			lock := r.MustLock(r.Manager, "a", redlock.WithFence())
			require.NoError(t, lock.Detach())
			faketime.Advance(time.Second)
			r.Nodes[2].DropReplies(false)
			if !lost {
				r.Nodes[0].Kill()
			}
			other := r.NewManager(redlock.Config{})
			state, err := other.Inspect(t.Context(), "a")
			require.NoError(t, err)
			resumed, err := other.Resume(t.Context(), "a", lock.Token())
			require.NoError(t, err)
			if state.Fence != lock.Fence() || resumed.Fence() != lock.Fence() {
				t.Errorf("Inspect reports %d and Resume %d, want %d", state.Fence, resumed.Fence(), lock.Fence())
			}
		})
}
