package redlock_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

func TestALockIsHeldByAMajorityAndRefusedToOthers(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		other := r.newManager(redlock.Config{})
		lock := r.mustLock(r.Manager, "a")
		r.requireKeys("a", 3)
		_, err := other.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrTaken)
		if locked, err := other.IsLocked(t.Context(), "a"); !locked || err != nil {
			t.Errorf("got %v, %v", locked, err)
		}
		require.NoError(t, lock.Extend(t.Context(), time.Minute))
		if held, err := lock.IsHeld(t.Context()); !held || err != nil {
			t.Error(held, err)
		}
		r.mustUnlock(lock)
		r.requireKeys("a", 0)
		r.mustLock(other, "a")
	})
}

func TestAMajorityIsOneOfAllConfiguredNodes(t *testing.T) {
	for n := 1; n <= 6; n++ {
		for dead := 1; dead <= n; dead++ {
			bubble(t, n, redlock.Config{}, func(t *testing.T, r *rig) {
				each(r.nodes[:dead], (*fakeredis.Node).Kill)
				_, err := r.TryLock(t.Context(), "a")
				if enough := 2*(n-dead) > n; enough != (err == nil) || !enough && !errors.Is(err, redlock.ErrNoQuorum) {
					t.Errorf("with %d of %d nodes: got %v", n-dead, n, err)
				}
			})
		}
	}
}

func TestUntilIsCountedFromBeforeTheFirstRequestWithTheMillisecondsThatAreSent(t *testing.T) {
	bubble(t, 3, redlock.Config{DriftFactor: 0.1, Margin: 50 * time.Millisecond}, func(t *testing.T, r *rig) {
		r.connect()
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(0, 50*time.Millisecond) })
		const ttl = 1501 * time.Millisecond
		start := time.Now()
		lock := r.mustLock(r.Manager, "a", redlock.WithTTL(ttl-time.Millisecond+1))
		if got := r.nodes[0].PTTL("a") + time.Since(start); got != ttl || lock.TTL() != ttl {
			t.Errorf("the node keeps it for %v, and the TTL is %v", got, lock.TTL())
		}
		if got, want := lock.Until().Sub(start), ttl-ttl/10-52*time.Millisecond; got != want {
			t.Errorf("until is %v after the start, want %v", got, want)
		}
	})
}

func TestGrantsThatComeTooLateToBeTrustedAreNoLock(t *testing.T) {
	bubble(t, 3, redlock.Config{NodeTimeout: time.Second}, func(t *testing.T, r *rig) {
		r.connect()
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(0, 200*time.Millisecond) })
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a", redlock.WithTTL(200*time.Millisecond))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 200*time.Millisecond)
		advance(time.Second)
		r.requireKeys("a", 0)
	})
}

func TestTheHolderLearnsOfItsLossFromALocalTimer(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		ctx := lock.Context(t.Context())
		each(r.nodes, func(node *fakeredis.Node) { node.Blackhole(true) })
		until := lock.Until()
		<-lock.Done()
		if late := time.Since(until); late != 0 {
			t.Errorf("Done was closed %v after Until", late)
		}
		require.ErrorIs(t, lock.Err(), redlock.ErrExpired, redlock.ErrNotHeld)
		<-ctx.Done()
		if cause := context.Cause(ctx); !errors.Is(cause, redlock.ErrExpired) {
			t.Errorf("the context's cause is %v", cause)
		}
		require.Equal(t, "Valid", lock.Valid(), false)
		require.Equal(t, "Remaining", lock.Remaining(), 0)
		r.requireKeys("a", 3) // the nodes keep it a little longer: nobody else can have it yet
	})
}

func TestEachAttemptHasATokenOfItsOwn(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[0].Set("a", "somebody's", 0)
		_, err := r.Lock(t.Context(), "a", redlock.WithAttempts(4))
		require.ErrorIs(t, err, redlock.ErrTaken)
		seen := make(map[string]bool)
		for _, c := range r.nodes[0].Commands() {
			for _, arg := range c.Args {
				if token := regexp.MustCompile(`^[0-9a-f]{32}@`).FindString(arg); token != "" { // 128 bits
					seen[token] = true
				}
			}
		}
		if len(seen) != 4 {
			t.Errorf("four attempts had %d tokens", len(seen))
		}
	})
}

func TestADeadOrSilentMinorityCostsNothing(t *testing.T) {
	forEachCase(t, 5, redlock.Config{}, map[string]func(*fakeredis.Node){
		"killed": (*fakeredis.Node).Kill, "paused": (*fakeredis.Node).Pause,
		"cut off": func(node *fakeredis.Node) { node.Blackhole(true) },
	}, func(t *testing.T, r *rig, fault func(*fakeredis.Node)) {
		r.connect()
		each(r.nodes[:2], fault)
		start := time.Now()
		for range 20 {
			lock := r.mustLock(r.Manager, "a")
			require.NoError(t, lock.Extend(t.Context(), 0))
			if locked, err := r.IsLocked(t.Context(), "a"); !locked || err != nil {
				t.Fatal(locked, err)
			}
			r.mustUnlock(lock)
		}
		require.Equal(t, "elapsed time", time.Since(start), 0)
	})
}

func TestWithoutAMajorityEveryCallFailsWithinTheNodeTimeoutAndNamesTheNodes(t *testing.T) {
	bubble(t, 5, redlock.Config{NodeTimeout: 100 * time.Millisecond}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "held")
		each(r.nodes[:3], (*fakeredis.Node).Pause)
		for _, c := range []struct {
			name string
			call func() error
		}{
			{"TryLock", func() error { _, err := r.TryLock(t.Context(), "a"); return err }},
			{"Extend", func() error { return lock.Extend(t.Context(), 0) }},
			{"IsLocked", func() error { _, err := r.IsLocked(t.Context(), "held"); return err }},
			{"IsHeld", func() error { _, err := lock.IsHeld(t.Context()); return err }},
			{"Unlock", func() error { return lock.Unlock(t.Context()) }},
		} {
			start := time.Now()
			err := c.call()
			if !errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: got %v", c.name, err)
			}
			if took := time.Since(start); took > 100*time.Millisecond {
				t.Errorf("%s took %v", c.name, took)
			}
			var votes *redlock.QuorumError
			if !errors.As(err, &votes) || votes.Failed != 3 || votes.Total != 5 || strings.Count(err.Error(), ":6379") != 3 {
				t.Errorf("%s: got %+v", c.name, err)
			}
		}
	})
}

func TestLockGivesUpWithoutAQuorumAfterThreeTriesAndASecond(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		each(r.nodes[:2], (*fakeredis.Node).Kill)
		start := time.Now()
		var calls sync.WaitGroup
		for range 20 { // each for itself, and those who wait behind it too
			calls.Go(func() {
				if _, err := r.Lock(t.Context(), "a"); !errors.Is(err, redlock.ErrNoQuorum) {
					t.Errorf("got %v", err)
				}
			})
		}
		calls.Wait()
		require.Between(t, "elapsed time", time.Since(start), time.Second, 5*time.Second)
	})
}

func TestAGrantARefusalAndADeadNodeAreContentionAndWaitedOut(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[0].Kill()
		r.nodes[1].Set("a", "somebody", 5*time.Second)
		start := time.Now()
		if _, err := r.Lock(t.Context(), "a"); err != nil || time.Since(start) < 5*time.Second {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

func TestAResourceThatCannotBeAKeyIsRefusedBeforeAnythingIsSent(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		for _, resource := range []string{"", strings.Repeat("x", 1025), "redlock:{x}"} {
			_, tried := r.TryLock(t.Context(), resource)
			_, asked := r.IsLocked(t.Context(), resource)
			_, inspected := r.Inspect(t.Context(), resource)
			_, resumed := r.Resume(t.Context(), resource, "mine")
			for _, err := range []error{tried, asked, inspected, resumed, r.ForceUnlock(t.Context(), resource)} {
				if config, ok := errors.AsType[*redlock.ConfigError](err); !ok || config.Field != "resource" {
					t.Errorf("%.20q: got %v", resource, err)
				}
			}
		}
		if len(r.nodes[0].Conns()) != 0 {
			t.Error("the node was connected to")
		}
		r.mustLock(r.Manager, strings.Repeat("x", 1024))
	})
}

func TestACallWhoseContextHasEndedSaysSo(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setKeys(0, 0, 0)
		for name, err := range callsWith(canceledContext(t), r.Manager) {
			if !errors.Is(err, context.Canceled) || errors.Is(err, redlock.ErrTaken) || errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("%s: got %v", name, err)
			}
		}
		start := time.Now()
		_, err := r.Lock(withTimeout(t, time.Second), "a")
		took := time.Since(start)
		require.ErrorIs(t, err, context.DeadlineExceeded, redlock.ErrTaken)
		require.Equal(t, "elapsed time", took, time.Second)
		each(r.nodes, (*fakeredis.Node).Pause)
		_, err = r.TryLock(withTimeout(t, 10*time.Millisecond), "b")
		require.ErrorIs(t, err, context.DeadlineExceeded, redlock.ErrNoQuorum)
	})
}

// callsWith are the errors of all calls of a manager that ask the nodes.
func callsWith(ctx context.Context, m *redlock.Manager) map[string]error {
	_, tried := m.TryLock(ctx, "a")
	_, waited := m.Lock(ctx, "a")
	_, asked := m.IsLocked(ctx, "a")
	_, inspected := m.Inspect(ctx, "a")
	_, resumed := m.Resume(ctx, "a", "mine")
	_, dropped := m.ForceUnlockAll(ctx, "a")
	return map[string]error{
		"TryLock": tried, "Lock": waited, "IsLocked": asked, "Inspect": inspected, "Resume": resumed,
		"ForceUnlockAll": dropped, "ForceUnlock": m.ForceUnlock(ctx, "a"), "Ping": m.Ping(ctx),
		"Do": m.Do(ctx, "a", func(context.Context, *redlock.Lock) error { return nil }),
	}
}

func TestNoFormOfALockAStateOrAnErrorShowsATokenInFull(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		token := "correct-horse-battery-staple"
		lock := r.mustLock(r.Manager, "a", redlock.WithToken(token))
		state, err := r.Inspect(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "state.Token", state.Token, token)
		each(r.nodes, func(node *fakeredis.Node) {
			node.FailWith("evalsha", "ERR unknown command 'EVALSHA', with args beginning with: '"+token+"'")
		})
		failed := lock.Extend(t.Context(), 0)
		synctest.Wait() // the last node's reply updates the lock, which is copied below without its mutex
		for _, value := range []any{
			lock, []*redlock.Lock{lock}, r.Manager, reflect.ValueOf(lock).Elem().Interface(), // by value, which go vet refuses
			state, &state, []redlock.State{state}, state.Nodes, &state.Nodes[0], struct{ S *redlock.State }{&state}, failed,
		} {
			var log strings.Builder
			slog.New(slog.NewTextHandler(&log, nil)).Info("logged", "value", value)
			encoded, err := json.Marshal(value)
			text := fmt.Sprintf("%v %+v %#v %q %s", value, value, value, value, value) + string(encoded) + log.String()
			if strings.Contains(text, token) || err != nil {
				t.Errorf("%T prints as %s, %v; want no full token", value, text, err)
			}
		}
	})
}

var errWork = errors.New("work failed")

func TestDoReleasesWhateverItsFunctionDoes(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]func(context.Context, *redlock.Lock) error{
		"returns":            func(context.Context, *redlock.Lock) error { return nil },
		"fails":              func(context.Context, *redlock.Lock) error { return errWork },
		"unlocks itself":     func(ctx context.Context, l *redlock.Lock) error { return l.Unlock(ctx) },
		"outlives its ctx":   func(ctx context.Context, _ *redlock.Lock) error { <-ctx.Done(); return nil },
		"panics":             func(context.Context, *redlock.Lock) error { panic(errWork) },
		"ends its goroutine": func(context.Context, *redlock.Lock) error { runtime.Goexit(); return nil },
	}, func(t *testing.T, r *rig, fn func(context.Context, *redlock.Lock) error) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer func() {
				if err := recover(); err != nil && err != errWork {
					t.Errorf("the panic has become %v", err)
				}
			}()
			if err := r.Do(withTimeout(t, time.Minute), "a", fn); err != nil && err != errWork {
				t.Errorf("got %v", err)
			}
		}()
		<-done
		synctest.Wait()
		r.requireKeys("a", 0)
	})
}

func TestDoRenewsUntilItsFunctionReturns(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig) {
		ctx := withTimeout(t, 10*time.Second)
		err := r.Do(ctx, "a", func(ctx context.Context, lock *redlock.Lock) error {
			for range 60 { // ctx ends in the middle of it
				advance(time.Second)
				require.Equal(t, "Valid", lock.Valid(), true)
			}
			return nil
		})
		require.NoError(t, err)
	})
}

// A call that races Unlock reports the release, and does not blame the nodes.
func TestIsHeld_RacingUnlock(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		lock := r.mustLock(r.Manager, "a")
		// IsHeld reads the context's error after the lock's.
		ctx := onErr{t.Context(), sync.OnceFunc(func() { r.mustUnlock(lock) })}
		_, err := lock.IsHeld(ctx)
		require.ErrorIs(t, err, redlock.ErrReleased)
	})
}

// onErr is a context that calls f in Err.
type onErr struct {
	context.Context
	f func()
}

func (c onErr) Err() error {
	c.f()
	return c.Context.Err()
}

// A nil or zero lock, as a mock returns it, behaves like one that has ended.
func TestLock_Zero(t *testing.T) {
	for name, lock := range map[string]*redlock.Lock{"nil": nil, "zero": {}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
				ctx := t.Context()
				held, isHeldErr := lock.IsHeld(ctx)
				for method, err := range map[string]error{
					"Err": lock.Err(), "Unlock": lock.Unlock(ctx), "Detach": lock.Detach(), "IsHeld": isHeldErr,
					"Extend": lock.Extend(ctx, 0), "ExtendBy": lock.ExtendBy(ctx, time.Second),
					"Context":        context.Cause(lock.Context(ctx)),
					"Manager.Unlock": r.Unlock(ctx, lock), "Manager.Extend": r.Extend(ctx, lock, 0),
				} {
					if !errors.Is(err, redlock.ErrNotHeld) {
						t.Errorf("%s = %v, want ErrNotHeld", method, err)
					}
				}
				<-lock.Done()
				got := fmt.Sprintln(held, lock.Valid(), lock.Remaining(), lock.TTL(), lock.Until().IsZero(), lock.Fence(),
					lock.Carry(), lock.Resource()+lock.Token() == "", strings.Contains(fmt.Sprint(lock), "PANIC"))
				if want := "false false 0s 0s true 0 <nil> true false\n"; got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}
