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
			if left := node.PTTL("a"); left != time.Minute || lock.TTL() != 10*time.Second {
				t.Errorf("a node keeps it for %v, and its TTL is %v", left, lock.TTL())
			}
		})
		advance(lock.Remaining())
		if err := lock.Err(); !errors.Is(err, redlock.ErrExpired) {
			t.Errorf("got %v", err)
		}
	})
}

func TestExtendNeverShortensAlsoWhereItIsDeliveredLate(t *testing.T) {
	bubble(t, 1, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		until := lock.Until()
		if err := lock.Extend(t.Context(), time.Second); err != nil || !lock.Until().Equal(until) {
			t.Errorf("got %v, until %v", err, lock.Until())
		}
		late := make(chan struct{})
		r.nodes[0].OnCommand(when("EVAL", fakeredis.Action{Until: late}))
		if err := lock.Extend(t.Context(), 20*time.Second); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("got %v", err)
		}
		r.nodes[0].OnCommand(nil)
		successor, err := r.newManager(redlock.Config{}).Resume(t.Context(), "a", lock.Token())
		if err != nil {
			t.Fatal(err)
		}
		require.NoError(t, successor.Extend(t.Context(), time.Minute))
		close(late)
		synctest.Wait()
		if left := r.nodes[0].PTTL("a"); left < 59*time.Second {
			t.Errorf("the node keeps the key for %v", left)
		}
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
			if !errors.Is(err, redlock.ErrExpired) {
				t.Errorf("got %v", err)
			}
		}
		if err := released.Extend(t.Context(), 0); !errors.Is(err, redlock.ErrReleased) || time.Since(start) > 0 {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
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
			t.Errorf("got %v", err)
		}
		if late := time.Since(end); late > 0 {
			t.Errorf("it returned %v after the end", late)
		}
		advance(time.Second)
		if lock.Valid() {
			t.Error("the lock lives again")
		}
	})
}

func TestAnExtendWithoutAQuorumChangesNothing(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: 10 * time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		until := lock.Until()
		each(r.nodes[:2], (*fakeredis.Node).Pause)
		r.nodes[2].FlushAll()
		if err := lock.Extend(t.Context(), time.Minute); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("got %v", err)
		}
		if !lock.Until().Equal(until) || !lock.Valid() {
			t.Error("the lock has changed")
		}
		if synctest.Wait(); r.nodes[2].Exists("a") {
			t.Error("a node has the key again, and no majority has confirmed the lock")
		}
	})
}

func TestAMajorityThatSaysNotOursEndsTheLockAndGetsNoKeyBack(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]func(*redlock.Lock, context.Context) error{
		"Extend": func(l *redlock.Lock, ctx context.Context) error { return l.Extend(ctx, 0) },
		"IsHeld": func(l *redlock.Lock, ctx context.Context) error { _, err := l.IsHeld(ctx); return err },
	}, func(t *testing.T, r *rig, ask func(*redlock.Lock, context.Context) error) {
		lock := r.mustLock(r.Manager, "a")
		r.nodes[0].Set("a", "thief", 0)
		if err := ask(lock, t.Context()); err != nil {
			t.Errorf("a minority ended it: %v", err)
		}
		r.nodes[1].FlushAll()
		if err := ask(lock, t.Context()); !errors.Is(err, redlock.ErrLost) || !errors.Is(err, redlock.ErrNotHeld) {
			t.Errorf("got %v", err)
		}
		select {
		case <-lock.Done():
		default:
			t.Error("Done is open")
		}
		synctest.Wait()
		if lock.Err() != redlock.ErrLost || r.nodes[0].Get("a") != "thief" || r.nodes[1].Exists("a") {
			t.Errorf("got %v, or a key has come back", lock.Err())
		}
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
			if err := lock.ExtendBy(t.Context(), d); !errors.As(err, new(*redlock.ConfigError)) {
				t.Errorf("ExtendBy(%v): got %v", d, err)
			}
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
				t.Fatal(err)
			}
		}
		<-lock.Done()
		if held := time.Since(start); held != 15*time.Second || !errors.Is(lock.Err(), redlock.ErrExpired) {
			t.Errorf("%v after %v", lock.Err(), held)
		}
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
		if took := time.Since(start); took != 50*time.Millisecond {
			t.Errorf("five took %v", took)
		}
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
		if err := lock.Err(); err != nil {
			t.Fatalf("no renewal came in time: %v", err)
		}
		each(r.nodes, func(node *fakeredis.Node) { node.FailWith("EVALSHA", "LOADING not yet") })
		until := lock.Until()
		<-lock.Done()
		if now := time.Now(); !now.Equal(until) || !errors.Is(lock.Err(), redlock.ErrExpired) {
			t.Errorf("%v, %v after its end", lock.Err(), now.Sub(until))
		}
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
						t.Errorf("phase %d: %v", phase, err)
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
					if left := node.PTTL("a"); node.Get("a") != lock.Token() || (left == -1) != (name == "no expiry") {
						t.Errorf("node %d has %q for %v", i, node.Get("a"), left)
					}
				}
				each(r.nodes[:3], (*fakeredis.Node).FlushAll)
				advance(2 * time.Second)
				if !errors.Is(lock.Err(), redlock.ErrLost) {
					t.Errorf("a majority has lost it, and it got %v", lock.Err())
				}
			})
		})
	}
}

func TestALockThatIsOftenAskedForIsHealedAllTheSame(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a", redlock.WithNoExpiry())
		r.nodes[0].FlushAll()
		for range 100 {
			if held, err := lock.IsHeld(t.Context()); !held {
				t.Fatal(err)
			}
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
		if got := r.nodes[2].Get("a"); got != "theirs" {
			t.Errorf("the node has %q", got)
		}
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
		if theirs, err := other.TryLock(t.Context(), "a"); err == nil {
			t.Errorf("two holders: ours is valid: %v, theirs: %v", lock.Valid(), theirs.Valid())
		}
	})
}

func TestALockWhoseKeyAnotherOneHasTakenIsOverBeforeThatIsReturned(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		older := r.mustLock(r.Manager, "a")
		each(r.nodes, func(node *fakeredis.Node) { node.FlushAll() })
		newer, err := r.TryLock(t.Context(), "a")
		if err != nil || !errors.Is(older.Err(), redlock.ErrLost) {
			t.Errorf("got %v; the older one is over with %v", err, older.Err())
		}
		synctest.Wait()
		if held := r.Held(); len(held) != 1 || held[0] != newer {
			t.Errorf("%d are held", len(held))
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
			t.Errorf("there are %d goroutines more", more)
		}
		advance(15 * time.Second)
		for range 10 {
			begun := r.commandCount()
			advance(time.Second)
			if n := r.commandCount() - begun; n > 3*locks/10 {
				t.Errorf("%d renewals in one second, the mean is %d", n, locks/10)
			}
		}
		if n := len(r.Held()); n != locks+1 {
			t.Errorf("%d locks are held", n)
		}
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
		if lock.TTL() != 0 || !lock.Until().IsZero() || lock.Remaining() != math.MaxInt64 {
			t.Errorf("TTL %v, Until %v, Remaining %v", lock.TTL(), lock.Until(), lock.Remaining())
		}
		advance(2 * time.Minute)
		for i, node := range r.nodes {
			if ttl := node.PTTL("a"); ttl != -1 {
				t.Errorf("node %d keeps it for %v", i, ttl)
			}
		}
		if err := lock.Extend(t.Context(), 0); !errors.Is(err, redlock.ErrNoExpiry) || !lock.Valid() {
			t.Errorf("got %v", err)
		}
		r.mustUnlock(lock)
		advance(time.Second)
		r.requireKeys("a", 0)
	})
}

func TestALockWithoutExpiryThatNoMajorityMayPersistIsGivenBack(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		each(r.nodes[:2], func(node *fakeredis.Node) { node.Deny("persist") })
		if _, err := r.Lock(t.Context(), "a", redlock.WithNoExpiry()); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("got %v", err)
		}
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
			if left := node.PTTL("a"); left != -1 || !lock.Valid() {
				t.Errorf("a node keeps it for %v, and it got %v", left, lock.Err())
			}
		})
		r.mustUnlock(lock)
		r.requireKeys("a", 0)
	})
}
