package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

func TestExtendKeepsTheLockForItsTTLFromNow(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		advance(6 * time.Second)
		require.NoError(t, lock.Extend(t.Context(), 0))
		if got, want := lock.Remaining(), 10*time.Second-102*time.Millisecond; got != want {
			t.Errorf("%v is left, want %v", got, want)
		}
		require.NoError(t, lock.Extend(t.Context(), time.Minute))
		synctest.Wait()
		each(r.nodes, func(node *fakeredis.Node) {
			require.Equal(t, "PTTL", node.PTTL("a"), time.Minute)
			require.Equal(t, "TTL", lock.TTL(), 10*time.Second)
		})
		advance(lock.Remaining())
		require.ErrorIs(t, lock.Err(), redlock.ErrExpired)
	})
}

func TestExtendNeverShortensAlsoWhereItIsDeliveredLate(t *testing.T) {
	bubble(t, 1, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		until := lock.Until()
		require.NoError(t, lock.Extend(t.Context(), time.Second))
		require.Equal(t, "change of Until", lock.Until().Sub(until), 0)
		late := make(chan struct{})
		r.nodes[0].OnCommand(when("EVAL", fakeredis.Action{Until: late}))
		require.ErrorIs(t, lock.Extend(t.Context(), 20*time.Second), redlock.ErrNoQuorum)
		r.nodes[0].OnCommand(nil)
		successor, err := r.newManager(redlock.Config{}).Resume(t.Context(), "a", lock.Token())
		require.NoError(t, err)
		require.NoError(t, successor.Extend(t.Context(), time.Minute))
		close(late)
		synctest.Wait()
		require.Between(t, "PTTL", r.nodes[0].PTTL("a"), 59*time.Second, time.Minute)
	})
}

func TestExtendOfALockThatIsOverIsRefusedWithoutAskingAnybody(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig) {
		expired, released := r.mustLock(r.Manager, "a"), r.mustLock(r.Manager, "b")
		r.mustUnlock(released)
		advance(5 * time.Second)
		each(r.nodes, (*fakeredis.Node).Pause)
		start := time.Now()
		_, asked := expired.IsHeld(t.Context())
		for _, err := range []error{expired.Extend(t.Context(), 0), expired.ExtendBy(t.Context(), 1), asked} {
			require.ErrorIs(t, err, redlock.ErrExpired)
		}
		require.ErrorIs(t, released.Extend(t.Context(), 0), redlock.ErrReleased)
		require.Equal(t, "elapsed time", time.Since(start), 0)
	})
}

func TestAnExtendThatIsAnsweredAfterTheEndRevivesNothing(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: time.Second, NodeTimeout: 5 * time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		advance(900 * time.Millisecond)
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(0, 200*time.Millisecond) })
		end := lock.Until()
		err := lock.Extend(t.Context(), time.Minute)
		if !errors.Is(err, redlock.ErrNoQuorum) && !errors.Is(err, redlock.ErrExpired) {
			t.Errorf("Extend = %v, want ErrNoQuorum or ErrExpired", err)
		}
		if late := time.Since(end); late > 0 {
			t.Errorf("Extend returned %v after the lock expired, want no later", late)
		}
		advance(time.Second)
		require.Equal(t, "Valid", lock.Valid(), false)
	})
}

func TestAnExtendWithoutAQuorumChangesNothing(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		until := lock.Until()
		each(r.nodes[:2], (*fakeredis.Node).Pause)
		r.nodes[2].FlushAll()
		require.ErrorIs(t, lock.Extend(t.Context(), time.Minute), redlock.ErrNoQuorum)
		require.Equal(t, "change of Until", lock.Until().Sub(until), 0)
		require.NoError(t, lock.Err())
		synctest.Wait()
		require.Equal(t, "EXISTS a on node 2", r.nodes[2].Exists("a"), false)
	})
}

func TestAMajorityThatSaysNotOursEndsTheLockAndGetsNoKeyBack(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]func(*redlock.Lock, context.Context) error{
		"Extend": func(l *redlock.Lock, ctx context.Context) error { return l.Extend(ctx, 0) },
		"IsHeld": func(l *redlock.Lock, ctx context.Context) error { _, err := l.IsHeld(ctx); return err },
	}, func(t *testing.T, r *rig, ask func(*redlock.Lock, context.Context) error) {
		lock := r.mustLock(r.Manager, "a")
		r.nodes[0].Set("a", "thief", 0)
		require.NoError(t, ask(lock, t.Context()))
		r.nodes[1].FlushAll()
		require.ErrorIs(t, ask(lock, t.Context()), redlock.ErrLost, redlock.ErrNotHeld)
		select {
		case <-lock.Done():
		default:
			t.Error("Done is open")
		}
		synctest.Wait()
		require.Equal(t, "Err", lock.Err(), redlock.ErrLost)
		require.Equal(t, "GET a on node 0", r.nodes[0].Get("a"), "thief")
		require.Equal(t, "EXISTS a on node 1", r.nodes[1].Exists("a"), false)
	})
}

func TestExtendByAddsToWhatIsLeft(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: 10 * time.Second, Margin: time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		advance(3 * time.Second)
		left := lock.Remaining()
		require.NoError(t, lock.ExtendBy(t.Context(), 4*time.Second))
		got, want := lock.Remaining(), left+4*time.Second
		if got < want || got > want+2*time.Millisecond {
			t.Errorf("%v is left, want %v", got, want)
		}
		for _, d := range []time.Duration{0, -1} {
			requirelock.ConfigError(t, lock.ExtendBy(t.Context(), d), "d")
		}
	})
}

func TestMaxHoldCapsALockHoweverItIsExtended(t *testing.T) {
	forEachCase(t, 3, redlock.Config{TTL: 10 * time.Second}, map[string][]redlock.LockOption{
		"by its holder": nil, "by renewal": {redlock.WithAutoRenew()},
	}, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		start := time.Now()
		lock := r.mustLock(r.Manager, "a", append(opts, redlock.WithMaxHold(15*time.Second))...)
		for range 3 {
			advance(4 * time.Second)
			if err := lock.Extend(t.Context(), 0); opts == nil && err != nil {
				t.Fatalf("Extend = %v, want nil", err)
			}
		}
		<-lock.Done()
		require.Equal(t, "time held", time.Since(start), 15*time.Second)
		require.ErrorIs(t, lock.Err(), redlock.ErrExpired)
	})
}

func TestExtendsOfOneLockRunOneAfterTheOther(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(10*time.Millisecond, 0) })
		start := time.Now()
		var all sync.WaitGroup
		for i := range 5 {
			all.Go(func() {
				if err := lock.Extend(t.Context(), time.Duration(20-i)*time.Second); err != nil {
					t.Errorf("Extend = %v, want nil", err)
				}
			})
		}
		all.Wait()
		require.Equal(t, "elapsed time", time.Since(start), 50*time.Millisecond)
	})
}

func TestAScriptFlushIsRecoveredUnseen(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		each(r.nodes, (*fakeredis.Node).ScriptFlush)
		require.NoError(t, lock.Extend(t.Context(), 0))
		each(r.nodes, (*fakeredis.Node).ScriptFlush)
		r.mustUnlock(lock)
		r.requireKeys("a", 0)
	})
}

// A flush between two scripts of a handshake does not make later managers skip loading them.
func TestScripts_FlushDuringLoad(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		node := r.nodes[0]
		node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "SCRIPT" && strings.HasPrefix(c.Args[1], "return 'redlock ") { // the marker
				node.ScriptFlush()
			}
			return a
		})
		r.connect()
		node.OnCommand(nil)
		node.Deny("eval")
		r.mustUnlock(r.mustLock(r.newManager(redlock.Config{}), "a"))
	})
}

func TestARenewalThatFailsIsRepeatedUntilTheLockEnds(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: 3 * time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
		advance(10 * time.Second)
		each(r.nodes, func(node *fakeredis.Node) { node.FailWith("EVALSHA", "LOADING not yet") })
		advance(lock.Remaining() - 200*time.Millisecond)
		each(r.nodes, func(node *fakeredis.Node) { node.FailWith("EVALSHA", "") })
		advance(200 * time.Millisecond)
		require.NoError(t, lock.Err())
		each(r.nodes, func(node *fakeredis.Node) { node.FailWith("EVALSHA", "LOADING not yet") })
		until := lock.Until()
		<-lock.Done()
		require.Equal(t, "delay of Done after Until", time.Since(until), 0)
		require.ErrorIs(t, lock.Err(), redlock.ErrExpired)
	})
}

func TestARenewedLockSurvivesAMajorityThatIsAwayForAThirdOfItsTTL(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*fakeredis.Node){
		"killed": (*fakeredis.Node).Kill, "stopped": (*fakeredis.Node).Pause,
		"cut off": func(node *fakeredis.Node) { node.Blackhole(true) },
	} {
		t.Run(name, func(t *testing.T) {
			const ttl = 9 * time.Second
			for phase := range time.Duration(5) { // of the outage, in the time between two renewals
				bubble(t, 3, redlock.Config{TTL: ttl}, func(t *testing.T, r *rig) {
					lock := r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
					advance(2*ttl + phase*ttl/15)
					each(r.nodes[1:], fault)
					advance(ttl / 3)
					r.clearFaults(1)
					r.clearFaults(2)
					advance(2 * ttl)
					if err := lock.Err(); err != nil {
						t.Errorf("phase %d: Err = %v, want nil", phase, err)
					}
				})
			}
		})
	}
}

func TestANodeThatRestartsEmptyHasTheKeyAgainAfterTheNextRenewal(t *testing.T) {
	for name, opt := range map[string]redlock.LockOption{
		"renewed": redlock.WithAutoRenew(), "no expiry": redlock.WithNoExpiry(),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 5, redlock.Config{TTL: 3 * time.Second}, func(t *testing.T, r *rig) {
				lock := r.mustLock(r.Manager, "a", opt)
				for i, node := range r.nodes { // one after the other, all of them
					node.Kill()
					advance(5 * time.Second)
					node.StartEmpty()
					advance(3 * time.Second)
					require.Equal(t, fmt.Sprint("value on node ", i), node.Get("a"), lock.Token())
					require.Equal(t, "key has no expiry", node.PTTL("a") == -1, name == "no expiry")
				}
				each(r.nodes[:3], (*fakeredis.Node).FlushAll)
				advance(2 * time.Second)
				require.ErrorIs(t, lock.Err(), redlock.ErrLost)
			})
		})
	}
}

func TestALockThatIsOftenAskedForIsHealedAllTheSame(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a", redlock.WithNoExpiry())
		r.nodes[0].FlushAll()
		for range 100 {
			requirelock.Held(t, lock)
			advance(time.Second)
		}
		r.requireKeys("a", 3)
	})
}

func TestANodeThatRefusesAReleaseOfARenewedLockHasItsKeyAgainAfterwards(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		away := r.nodes[2]
		away.OnCommand(when("SET", fakeredis.Action{Drop: true}))
		lock := r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
		away.Kill()
		away.OnCommand(nil)
		advance(2 * lock.TTL())
		away.FailWith("evalsha", "LOADING Redis is loading the dataset in memory")
		away.StartEmpty()
		advance(cleanupTime)
		away.FailWith("evalsha", "")
		advance(lock.TTL())
		r.requireKeys("a", 3)
	})
}

func TestAHealNeverTakesAKeyFromSomebodyElse(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		r.nodes[2].FlushAll()
		r.nodes[2].Set("a", "theirs", time.Minute)
		require.NoError(t, lock.Extend(t.Context(), time.Minute))
		synctest.Wait()
		require.NoError(t, lock.Unlock(t.Context()))
		synctest.Wait()
		require.Equal(t, "GET a on node 2", r.nodes[2].Get("a"), "theirs")
	})
}

// A renewal asks for the TTL of the lock, also where more than that is left. Two
// nodes lose the key, one long after the other.
func TestAHealLastsAsLongAsTheLock(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig) {
		other := r.newManager(redlock.Config{})
		lock := r.mustLock(r.Manager, "a", redlock.WithAutoRenew())
		require.NoError(t, lock.ExtendBy(t.Context(), time.Hour))
		r.nodes[2].FlushAll()
		advance(time.Minute + time.Second) // it is confirmed once a minute
		if left, want := r.nodes[2].PTTL("a"), lock.Remaining(); left < want || left > want+time.Minute {
			t.Errorf("the node keeps it for %v, and it is trusted for %v", left, want)
		}
		advance(20 * time.Second)
		r.nodes[1].FlushAll()
		requirelock.Taken(t, other, "a")
	})
}

func TestALockWhoseKeyAnotherOneHasTakenIsOverBeforeThatIsReturned(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		older := r.mustLock(r.Manager, "a")
		each(r.nodes, func(node *fakeredis.Node) { node.FlushAll() })
		newer, err := r.TryLock(t.Context(), "a")
		require.NoError(t, err)
		require.ErrorIs(t, older.Err(), redlock.ErrLost)
		synctest.Wait()
		if held := r.Held(); len(held) != 1 || held[0] != newer {
			t.Errorf("Held = %v, want only the newer lock", held)
		}
		r.requireKeys("a", 3)
	})
}

func TestManyRenewedLocksTakeOneGoroutineAndAreSpread(t *testing.T) {
	bubble(t, 1, redlock.Config{TTL: 30 * time.Second}, func(t *testing.T, r *rig) {
		r.mustLock(r.Manager, "first", redlock.WithAutoRenew())
		before := runtime.NumGoroutine()
		const locks = 300
		for i := range locks {
			r.mustLock(r.Manager, fmt.Sprint(i), redlock.WithAutoRenew())
		}
		if more := runtime.NumGoroutine() - before; more > 0 {
			t.Errorf("%d locks added %d goroutines, want none", locks, more)
		}
		advance(15 * time.Second)
		for range 10 {
			begun := r.commandCount()
			advance(time.Second)
			require.Between(t, "renewals in one second", r.commandCount()-begun, 0, 3*locks/10)
		}
		require.Equal(t, "len(Held)", len(r.Held()), locks+1)
	})
}

// Renewal is blocked at a random moment, and the nodes' clocks run fast by almost
// as much as DriftFactor allows.
func TestTheFirstHolderKnowsOfItsLossBeforeASecondOneHolds(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	cfg := redlock.Config{TTL: 300 * ms, RetryDelayMin: 4 * ms, RetryDelayMax: 8 * ms}
	bubble(t, 3, cfg, func(t *testing.T, r *rig) {
		first := r.newManager(cfg)
		type blockade struct {
			token string
			ends  chan struct{}
		}
		var blocked atomic.Pointer[blockade]
		for _, node := range r.nodes {
			node.SetClockRate(1.009)
			node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if b := blocked.Load(); b != nil && slices.Contains(c.Args, b.token) {
					a.Until = b.ends
				}
				return a
			})
		}
		for range *rounds {
			held := r.mustLock(first, "a", redlock.WithAutoRenew())
			advance(rand.N(300 * time.Millisecond))
			block := &blockade{held.Token(), make(chan struct{})}
			blocked.Store(block)
			next := <-r.lockAsync(r.Manager, "a")
			select {
			case <-held.Done():
			default:
				t.Error("Done is open, and another one holds the lock")
			}
			if held.Valid() {
				t.Errorf("it is valid for %v more, and another one holds the lock", held.Remaining())
			}
			blocked.Store(nil)
			close(block.ends)
			require.NoError(t, next.Unlock(t.Context()))
		}
	})
}

func TestALockWithoutExpiryIsPersistedByAMajority(t *testing.T) {
	bubble(t, 5, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[3].Set("a", "thief", time.Second)
		r.nodes[4].SetDelay(50*time.Millisecond, 0)
		lock := r.mustLock(r.Manager, "a", redlock.WithNoExpiry())
		requireNoExpiry(t, lock)
		advance(2 * time.Minute)
		for i, node := range r.nodes {
			require.Equal(t, fmt.Sprint("PTTL on node ", i), node.PTTL("a"), -1)
		}
		require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrNoExpiry)
		require.Equal(t, "Valid", lock.Valid(), true)
		r.mustUnlock(lock)
		advance(time.Second)
		r.requireKeys("a", 0)
	})
}

func TestALockWithoutExpiryThatNoMajorityMayPersistIsGivenBack(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		each(r.nodes[:2], func(node *fakeredis.Node) { node.Deny("persist") })
		_, err := r.Lock(t.Context(), "a", redlock.WithNoExpiry())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		advance(cleanupTime)
		r.requireKeys("a", 0)
	})
}

func TestAKeyWithoutExpiryIsReleasedHoweverLongItsNodeIsAway(t *testing.T) {
	forEachCase(t, 3, redlock.Config{TTL: time.Second}, map[string][]redlock.LockOption{
		"a token of its own": {redlock.WithNoExpiry()}, "a given token": {redlock.WithNoExpiry(), redlock.WithToken("mine")},
	}, func(t *testing.T, r *rig, opts []redlock.LockOption) {
		lock := r.mustLock(r.Manager, "a", opts...)
		advance(time.Second) // every node keeps it without expiry when it was confirmed
		r.nodes[0].Kill()
		advance(time.Second) // the release cannot even be sent
		r.mustUnlock(lock)
		advance(5 * time.Minute)
		r.requireKeys("a", 1)
		r.nodes[0].Start()
		advance(cleanupTime)
		r.requireKeys("a", 0)
	})
}

func TestALockWithoutExpiryIsKeptThroughUsersClients(t *testing.T) {
	onClients(t, 3, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a", redlock.WithNoExpiry())
		advance(time.Minute)
		each(r.nodes, func(node *fakeredis.Node) {
			require.Equal(t, "PTTL", node.PTTL("a"), -1)
			require.NoError(t, lock.Err())
		})
		r.mustUnlock(lock)
		r.requireKeys("a", 0)
	})
}

// requireNoExpiry requires that the accessors of lock describe a lock without expiry.
func requireNoExpiry(t *testing.T, lock *redlock.Lock) {
	t.Helper()
	require.Equal(t, "TTL", lock.TTL(), 0)
	require.Equal(t, "Until", lock.Until(), time.Time{})
	require.Equal(t, "Remaining", lock.Remaining(), math.MaxInt64)
}
