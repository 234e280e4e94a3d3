package redlock_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Repair never overwrites the key of another holder.
func TestRepair_SparesOtherHolder(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		r.Nodes[2].FlushAll()
		r.Nodes[2].Set("a", "theirs", time.Minute)
		r.MustExtend(lock, time.Minute)
		r.MustUnlock(lock)
		require.Equal(t, "GET a on node 2", r.Nodes[2].Get("a"), "theirs")
	})
}

// A repaired key lasts as long as the lock, even if that is longer than the lock's TTL. The lock is not renewed,
// because a renewal would prolong a key that is too short.
func TestRepair_ExtraTime(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		r.MustExtend(lock, time.Hour)
		r.Nodes[2].FlushAll()
		require.NoError(t, lock.Extend(t.Context(), 0))
		faketime.Advance(rig.RTT)
		require.Between(t, "PTTL on node 2", r.Nodes[2].PTTL("a"), lock.Remaining(), time.Hour)
	})
}

// Waiters do not starve repair.
func TestRepair_BesideWaiters(t *testing.T) {
	t.Parallel()
	for _, waiters := range []int{3, 12} {
		for _, fault := range []string{"kill", "pause"} {
			for _, renew := range []bool{false, true} {
				t.Run(fmt.Sprint(waiters, fault, renew), func(t *testing.T) {
					rig.Bubble(t, 3, redlock.Config{AutoRenew: renew}, func(t *testing.T, r *rig.Rig) {
						var ms []*redlock.Manager
						for range waiters {
							m := r.NewManager(redlock.Config{})
							require.NoError(t, m.Ping(t.Context()))
							ms = append(ms, m)
						}
						l := r.LockOnBareMajority()
						r.SetRoundTrip(rig.RTT)
						if fault == "kill" {
							r.Nodes[0].Kill()
						} else {
							r.Nodes[0].Pause()
						}
						for _, m := range ms {
							go m.Lock(t.Context(), "a")
						}
						faketime.Advance(100 * time.Millisecond)
						if renew {
							faketime.Advance(11 * time.Second)
							require.NoError(t, l.Err())
						} else {
							r.MustExtend(l, l.TTL())
						}
					})
				})
			}
		}
	}
}

// Every operation on a lock with a bare majority succeeds after one of its nodes fails.
func TestRepair_BareMajority(t *testing.T) {
	t.Parallel()
	faults := map[string]func(*fakeredis.Node){"killed": (*fakeredis.Node).Kill, "paused": (*fakeredis.Node).Pause}
	for name, fault := range faults {
		for _, nodes := range []int{3, 4, 5} {
			t.Run(fmt.Sprint(name, nodes), func(t *testing.T) {
				rig.ForEachCase(t, nodes, redlock.Config{}, map[string]func(*redlock.Lock, *testing.T) error{
					"Extend":   func(l *redlock.Lock, t *testing.T) error { return l.Extend(t.Context(), 0) },
					"ExtendBy": func(l *redlock.Lock, t *testing.T) error { return l.ExtendBy(t.Context(), time.Second) },
					"Unlock":   func(l *redlock.Lock, t *testing.T) error { return l.Unlock(t.Context()) },
					"IsHeld":   func(l *redlock.Lock, t *testing.T) error { _, err := l.IsHeld(t.Context()); return err },
				}, func(t *testing.T, r *rig.Rig, op func(*redlock.Lock, *testing.T) error) {
					lock := r.LockOnBareMajority()
					fault(r.Nodes[0])
					before := len(r.Nodes[1].Commands())
					require.NoError(t, op(lock, t))
					rig.RequireAtLeast(t, "commands on node 1", len(r.Nodes[1].Commands())-before, 1)
				})
			})
		}
	}
}

// A manager sends nothing through the application's clients while it holds no lock.
func TestRepair_IdleClient(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "expired")
		renewed := r.MustLock(r.Manager, "renewed", redlock.WithAutoRenew())
		faketime.Advance(time.Minute)
		r.MustUnlock(renewed)
		faketime.Advance(time.Second)
		before := r.CommandCount()
		faketime.Advance(time.Minute)
		require.Equal(t, "commands of an idle manager", r.CommandCount()-before, 0)
	})
}

// Renewed locks are repaired on a node that returns with the same server, at a limited pace.
func TestRepair_NodeReturns(t *testing.T) {
	t.Parallel()
	const locks = 300
	rig.Bubble(t, 3, redlock.Config{TTL: time.Hour, AutoRenew: true}, func(t *testing.T, r *rig.Rig) {
		for i := range locks {
			r.MustLock(r.Manager, fmt.Sprint(i))
		}
		r.Nodes[0].Kill()
		faketime.Advance(time.Second)
		r.Nodes[0].ReviveEmpty()
		for start := time.Now(); len(r.Nodes[0].Keys()) == 0 && time.Since(start) < time.Second; {
			faketime.Advance(time.Millisecond)
		}
		faketime.Advance(10 * time.Millisecond)
		require.Between(t, "keys repaired within 10ms", len(r.Nodes[0].Keys()), 1, locks/2)
		faketime.Advance(time.Second)
		if n := len(r.Nodes[0].Keys()); n != locks {
			t.Errorf("%d keys were repaired, want %d", n, locks)
		}
	})
}

// Repair does not restore a lock that was force-unlocked or that a majority forgot.
func TestRepair_LostLock(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 5, redlock.Config{}, map[string]func(*rig.Rig){
		"forgotten": func(r *rig.Rig) { rig.Each(r.Nodes[:3], (*fakeredis.Node).FlushAll) },
		"force-unlocked": func(r *rig.Rig) {
			rig.Each(r.Nodes[3:], (*fakeredis.Node).Kill)
			require.NoError(t, r.NewManager(redlock.Config{}).ForceUnlock(r.T.Context(), "a"))
		},
	}, func(t *testing.T, r *rig.Rig, lose func(*rig.Rig)) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		lose(r)
		faketime.Advance(5 * time.Second)
		require.ErrorIs(t, lock.Err(), redlock.ErrLost)
		require.Equal(t, "EXISTS a on node 0", r.Nodes[0].Exists("a"), false)
	})
}

// A key that expired while its node was away is not a loss that stops repair.
func TestRepair_AfterLongAbsence(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		r.Nodes[0].Kill()
		faketime.Advance(20 * time.Second)
		r.Nodes[1].Kill()
		r.Nodes[0].Start()
		faketime.Advance(20 * time.Second)
		require.NoError(t, lock.Err())
		r.MustUnlock(lock)
	})
}

// A rolling restart is repaired node by node, although the application's commands occupy its clients.
func TestRepair_BusyClient(t *testing.T) {
	faketime.WaitsForPool(t)
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]redis.Options{
		"full pool":   {PoolSize: 2},
		"shared pool": {PoolSize: 2, PipelinePoolSize: -1},
		"limiter":     {PoolSize: 2, Limiter: new(rig.Limiter)},
	}, func(t *testing.T, r *rig.Rig, options redis.Options) {
		ctx, cancel := context.WithCancel(t.Context())
		var consumers sync.WaitGroup
		defer consumers.Wait()
		defer cancel()
		cfg := redlock.Config{TTL: 3 * time.Minute}
		for i, n := range r.Nodes {
			n.OnCommand(rig.When("BLPOP", fakeredis.Action{Delay: 500 * time.Millisecond, Reply: "*-1\r\n"}))
			options.Addr = rig.NodeAddress(i)
			client := r.NewClient(options)
			cfg.Nodes = append(cfg.Nodes, redlock.Client(client))
			for range options.PoolSize {
				consumers.Go(func() {
					for ctx.Err() == nil {
						client.BLPop(ctx, time.Second, "queue")
					}
				})
			}
		}
		lock := r.MustLock(r.NewManager(cfg), "a", redlock.WithAutoRenew())
		for _, n := range r.Nodes {
			n.StartEmpty()
			faketime.Advance(8 * time.Second)
			r.RequireKeys("a", 3)
		}
		r.MustUnlock(lock)
	})
}

// Waiting for a silent node leaves enough of the validity to repair and extend the lock.
func TestRepair_LateExtend(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: 2 * time.Second}, func(t *testing.T, r *rig.Rig) {
		lock := r.LockOnBareMajority()
		r.Nodes[0].Pause()
		faketime.Advance(time.Second)
		r.MustExtend(lock, lock.TTL())
	})
}

// A renewed lock on a bare majority is repaired although one of its nodes keeps reconnecting and holds back writes.
func TestRepair_PausedWrites(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[2].Kill()
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		defer r.Nodes[1].PauseWrites()()
		r.Nodes[2].Start()
		faketime.Advance(3 * lock.TTL())
		require.NoError(t, lock.Err())
	})
}

// A lock on a bare majority is lost when one of its nodes fails over without the key, even if the
// extension is the first command that the old master refuses.
func TestRepair_AfterDemotion(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.LockOnBareMajority()
		r.Nodes[0].SetDelay(rig.RTT, rig.RTT) // its reply decides the round
		r.Nodes[0].Demote()
		r.Net.Redirect(rig.NodeAddress(0), r.Net.Start(t, "10.0.0.9:6379"))
		r.MustUnlock(r.MustLock(r.NewManager(redlock.Config{}), "a"))
		require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrLost)
		require.NoError(t, r.Close(t.Context()))
	})
}

// Waiting for a silent node leaves enough of the context's time to repair and extend the lock.
func TestRepair_ShortContext(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.LockOnBareMajority()
		r.Nodes[0].Pause()
		require.NoError(t, lock.Extend(rig.WithTimeout(t, time.Second), 0))
	})
}

// A node that returns while a renewal waits for a distant one is repaired soon after that.
func TestRepair_ReturnDuringRenewal(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: 30 * time.Second}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		r.Nodes[0].Kill()
		renewing := make(chan struct{})
		returnOnce := sync.OnceFunc(func() { close(renewing) })
		r.Nodes[2].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "EVALSHA" {
				returnOnce()
				a.Delay = 900 * time.Millisecond // longer than between two probes
			}
			return a
		})
		require.Receive(t, "a renewal", renewing)
		r.Nodes[0].StartEmpty()
		faketime.Advance(2 * time.Second)
		r.RequireKeys("a", 3)
	})
}

// A slow node still decides an extension in the second half of the context's time, if no repair is possible.
func TestRepair_SlowDecidingNode(t *testing.T) {
	t.Parallel()
	for name, loseKey := range map[string]func(*fakeredis.Node){
		"lost":  (*fakeredis.Node).FlushAll,
		"taken": func(n *fakeredis.Node) { n.Set("a", "theirs", time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				lock := r.MustLock(r.Manager, "a")
				loseKey(r.Nodes[2])
				r.Nodes[0].SetDelay(300*time.Millisecond, 300*time.Millisecond)
				for range 8 {
					require.NoError(t, lock.Extend(rig.WithTimeout(t, time.Second), 0))
					faketime.Advance(2 * time.Second)
				}
			})
		})
	}
}

// A node that refuses connections does not delay the repair.
func TestRepair_RefusedDial(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.LockOnBareMajority()
		r.Nodes[0].Kill()
		faketime.Advance(time.Second)
		require.NoError(t, lock.Extend(rig.WithTimeout(t, 200*time.Millisecond), 0))
	})
}

// With a context of more than two seconds, an extension reaches the successor of a silent master before it
// repairs, and so finds the lock lost.
func TestRepair_AfterCrash(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.LockOnBareMajority()
		r.Nodes[0].Blackhole(true)
		r.Net.Redirect(rig.NodeAddress(0), r.Net.Start(t, "10.0.0.9:6379"))
		r.MustUnlock(r.MustLock(r.NewManager(redlock.Config{}), "a"))
		require.ErrorIs(t, lock.Extend(rig.WithTimeout(t, 2100*time.Millisecond), 0), redlock.ErrLost)
		require.NoError(t, r.Close(t.Context()))
	})
}

// A node whose late reply shows that it has lost the key is not repaired, because that would revive a lost lock.
func TestRepair_LateLoss(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.LockOnBareMajority()
		r.Nodes[0].FlushAll()
		r.MustUnlock(r.MustLock(r.NewManager(redlock.Config{}), "a"))
		r.Nodes[2].Set("a", "contender", time.Minute)
		r.Nodes[0].SetDelay(300*time.Millisecond, 300*time.Millisecond) // the round waits for half of the context's time
		require.ErrorIs(t, lock.Extend(rig.WithTimeout(t, time.Second), 0), redlock.ErrNoQuorum)

		faketime.Advance(2 * time.Second)
		require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrLost)
	})
}

// A late reply to a round that was won leads to no repair if another node has lost the key since.
func TestRepair_LateReplyAfterLoss(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.LockOnBareMajority()
		r.Nodes[2].SetDelay(300*time.Millisecond, 300*time.Millisecond)
		require.NoError(t, lock.Extend(t.Context(), 0))
		r.Nodes[1].FlushAll()
		require.ErrorIs(t, lock.Extend(rig.WithTimeout(t, 200*time.Millisecond), 0), redlock.ErrNoQuorum)

		faketime.Advance(3 * time.Second)
		require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrLost)
	})
}

// A repair that fails is repeated soon, and not only with the next renewal, however long the lock has been held.
func TestRepair_Repeated(t *testing.T) {
	t.Parallel()
	const age = 20 * time.Minute
	rig.ForEachCase(t, 3, redlock.Config{TTL: time.Hour}, map[string]func(*rig.Rig, *redlock.Lock){
		"contender": func(r *rig.Rig, lock *redlock.Lock) {
			faketime.Advance(age)
			r.Nodes[2].Set("a", "contender", 100*time.Millisecond)
			r.MustExtend(lock, 2*time.Hour)
		},
		"contender after an outage": func(r *rig.Rig, _ *redlock.Lock) {
			r.Nodes[2].Kill()
			faketime.Advance(age)
			r.Nodes[2].StartEmpty()
			r.Nodes[2].Set("a", "contender", time.Second)
		},
		"error replies": func(r *rig.Rig, lock *redlock.Lock) {
			r.Nodes[2].Set("a", "contender", 100*time.Millisecond)
			r.MustExtend(lock, 2*time.Hour)
			r.Nodes[2].FailWith("evalsha", "BUSY Redis is busy running a script")
			faketime.Advance(500 * time.Millisecond)
			r.Nodes[2].FailWith("evalsha", "")
		},
	}, func(t *testing.T, r *rig.Rig, disturb func(*rig.Rig, *redlock.Lock)) {
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		disturb(r, lock)
		faketime.Advance(4 * time.Second)
		require.Equal(t, "the key on the third node", r.Nodes[2].Get("a"), lock.Token())
	})
}

// If a contender makes a repair fail, the next renewal does not wait for the silent node all over again.
func TestRepair_SilentNodeAndContender(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[2].Set("a", "contender", 6500*time.Millisecond)
		lock := r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		faketime.Advance(time.Second)
		r.Nodes[1].Blackhole(true)
		until := lock.Until()
		faketime.Advance(6500 * time.Millisecond)
		rig.RequireAtLeast(t, "the gain of validity", lock.Until().Sub(until), 5*time.Second)
	})
}

// A node that has restarted gets a thousand locks back within a fraction of a second.
func TestRepair_ManyLocks(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Hour}, func(t *testing.T, r *rig.Rig) {
		const locks = 1000
		for i := range locks {
			r.MustLock(r.Manager, fmt.Sprint(i), redlock.WithAutoRenew())
		}
		r.Nodes[2].StartEmpty()
		faketime.Advance(400 * time.Millisecond)
		require.Equal(t, "keys on the restarted node", len(r.Nodes[2].Keys()), locks)
	})
}

// Extend succeeds soon after a contender has left the node that it needs.
func TestRepair_AfterContender(t *testing.T) {
	t.Parallel()
	for occupied := time.Second; occupied < 1500*time.Millisecond; occupied += 100 * time.Millisecond {
		rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			r.Nodes[2].Set("a", "contender", occupied)
			lock := r.MustLock(r.Manager, "a")
			r.Nodes[1].FailWith("evalsha", "BUSY Redis is busy running a script")
			start := time.Now()
			require.NoError(t, lock.Extend(t.Context(), 0))
			require.Between(t, "the time of Extend", time.Since(start), occupied, occupied+110*time.Millisecond)
		})
	}
}
