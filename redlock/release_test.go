package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

func TestUnlockSaysWhatBecameOfTheLock(t *testing.T) {
	bubble(t, 5, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "one gone")
		r.nodes[0].FlushAll()
		r.mustUnlock(lock) // nothing to delete on one node is not "not held"
		each(r.nodes, (*fakeredis.Node).Pause)
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrReleased, redlock.ErrNotHeld)
		each(r.nodes, (*fakeredis.Node).Resume)

		lock = r.mustLock(r.Manager, "stolen")
		each(r.nodes[:3], func(node *fakeredis.Node) { node.Set("stolen", "thief", 0) })
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrLost, redlock.ErrNotHeld)
		synctest.Wait()
		require.Equal(t, "GET stolen on node 0", r.nodes[0].Get("stolen"), "thief")
		require.Equal(t, "EXISTS stolen on node 4", r.nodes[4].Exists("stolen"), false)

		lock = r.mustLock(r.Manager, "expired")
		advance(time.Until(lock.Until()))
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrExpired, redlock.ErrNotHeld)
	})
}

func TestAnUnlockWithoutAQuorumCanBeAskedAgain(t *testing.T) {
	forEachCase(t, 3, redlock.Config{TTL: time.Minute}, map[string]func(*fakeredis.Node){
		"the nodes are silent":     (*fakeredis.Node).Pause,
		"their answers were lost":  func(node *fakeredis.Node) { node.DropReplies(true) },
		"they cannot be connected": (*fakeredis.Node).Kill,
	}, func(t *testing.T, r *rig, fault func(*fakeredis.Node)) {
		lock := r.mustLock(r.Manager, "a")
		each(r.nodes[:2], fault)
		require.ErrorIs(t, lock.Unlock(t.Context()), redlock.ErrNoQuorum)
		require.Equal(t, "Valid", lock.Valid(), false)
		r.clearFaults(0)
		r.clearFaults(1)
		advance(5 * time.Second)
		r.mustUnlock(lock)
		r.requireKeys("a", 0)
	})
}

func TestUnlockWorksWithAContextThatHasEnded(t *testing.T) {
	bubble(t, 3, shortTimeout, func(t *testing.T, r *rig) {
		ended := canceledContext(t)
		require.NoError(t, r.mustLock(r.Manager, "a").Unlock(ended))
		synctest.Wait()
		r.requireKeys("a", 0)
		lock := r.mustLock(r.Manager, "b")
		each(r.nodes, (*fakeredis.Node).Pause)
		start := time.Now()
		require.ErrorIs(t, lock.Unlock(ended), redlock.ErrNoQuorum, context.Canceled)
		require.Equal(t, "elapsed time", time.Since(start), 250*time.Millisecond)
	})
}

func TestUnlockMarksTheLockAsOverBeforeItAsksAndOthersWaitForItsAnswer(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setRoundTrip(rtt)
		lock := r.mustLock(r.Manager, "a")
		ended := make(chan error, 5)
		for range 5 {
			go func() { ended <- lock.Unlock(t.Context()) }()
		}
		synctest.Wait()
		requirelock.Ended(t, lock, redlock.ErrReleased)
		require.Equal(t, "calls that returned before the nodes replied", len(ended), 0)
		r.requireKeys("a", 3)
		succeeded := 0
		for range 5 {
			if err := <-ended; err == nil {
				succeeded++
			} else if !errors.Is(err, redlock.ErrReleased) {
				t.Errorf("Unlock = %v, want nil or ErrReleased", err)
			}
		}
		require.Equal(t, "successful calls of Unlock", succeeded, 1)
	})
}

func TestAfterCloseEveryCallReturnsErrClosedAndNothingIsLeft(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.setKeys(0, 0, 0)
		resumed, err := r.Resume(t.Context(), "a", "mine")
		require.NoError(t, err)
		lock := r.mustLock(r.Manager, "b")
		for range 2 {
			require.NoError(t, r.Close(t.Context()))
		}
		r.requireKeys("a", 0)
		r.requireKeys("b", 0)
		errs := callsWith(t.Context(), r.Manager)
		_, errs["IsHeld"] = lock.IsHeld(t.Context())
		errs["Extend"], errs["Unlock"] = lock.Extend(t.Context(), 0), lock.Unlock(t.Context())
		for name, err := range errs {
			if !errors.Is(err, redlock.ErrClosed) {
				t.Errorf("%s = %v, want ErrClosed", name, err)
			}
		}
		require.Equal(t, "Err", lock.Err(), redlock.ErrReleased)
		require.Equal(t, "resumed.Err", resumed.Err(), redlock.ErrReleased)
		if r.clients == nil && len(r.nodes[0].Conns()) != 0 {
			t.Error("a connection is left")
		}
		for _, client := range r.clients {
			require.NoError(t, client.Ping(t.Context()).Err())
		}
	})
}

func TestCloseEndsTheCallsInProgressAndLeavesNoKeyOfThem(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "held")
		r.nodes[0].Set("taken", "somebody", 0)
		r.nodes[1].Set("taken", "somebody", 0)
		each(r.nodes[:2], func(node *fakeredis.Node) { node.SetDelay(0, 50*time.Millisecond) })
		calls := map[string]func(ctx context.Context) error{
			"TryLock": func(ctx context.Context) error { _, err := r.TryLock(ctx, "a"); return err },
			"Lock":    func(ctx context.Context) error { _, err := r.Lock(ctx, "taken"); return err },
			"Do": func(ctx context.Context) error {
				return r.Do(ctx, "b", func(ctx context.Context, _ *redlock.Lock) error { <-ctx.Done(); return nil })
			},
			"Extend":  func(ctx context.Context) error { return lock.Extend(ctx, 0) },
			"Inspect": func(ctx context.Context) error { _, err := r.Inspect(ctx, "a"); return err },
		}
		var ended sync.WaitGroup
		for name, call := range calls {
			ended.Go(func() {
				if err := call(context.Background()); !errors.Is(err, redlock.ErrClosed) {
					t.Errorf("%s = %v, want ErrClosed", name, err)
				}
			})
		}
		advance(20 * time.Millisecond)
		require.NoError(t, r.Close(t.Context()))
		ended.Wait()
		for _, resource := range []string{"a", "b", "held"} {
			r.requireKeys(resource, 0)
		}
	})
}

func TestCloseWaitsForKeysWhileItsContextLastsAndNamesTheNodes(t *testing.T) {
	bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
		r.mustLock(r.Manager, "a")
		r.nodes[0].Pause()
		start := time.Now()
		second := make(chan time.Duration, 1)
		go func() {
			sleep(time.Millisecond)
			if err := r.Close(context.Background()); err != nil {
				t.Errorf("the second Close = %v, want nil", err)
			}
			second <- time.Since(start)
		}()
		err := r.Close(withTimeout(t, time.Second))
		took := time.Since(start)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "10.0.0.1:6379")
		require.Between(t, "duration of the first Close", took, time.Second, 1500*time.Millisecond)
		requireAtLeast(t, "duration of the second Close", <-second, took)
	})
}

func TestCloseWithAContextThatHasEndedSendsTheReleases(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.mustLock(r.Manager, "a")
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(0, 50*time.Millisecond) })
		asking := make(chan struct{}) // the releases wait behind this
		go func() { defer close(asking); _, _ = r.IsLocked(context.Background(), "a") }()
		synctest.Wait()
		_ = r.Close(canceledContext(t))
		<-asking
		advance(time.Second)
		r.requireKeys("a", 0)
	})
}

func TestCloseWaitsForNoCodeOfTheUsersBeyondItsContext(t *testing.T) {
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setKeys(0)
		done := make(chan struct{})
		ping := func(n redlock.Node) *redlock.Manager {
			n.Host = "10.0.0.1"
			m := r.newManager(redlock.Config{Nodes: []redlock.Node{n}})
			_ = m.Ping(t.Context())
			return m
		}
		for name, use := range map[string]func() *redlock.Manager{
			"Credentials": func() *redlock.Manager {
				return ping(redlock.Node{Credentials: func(context.Context) (string, string, error) { <-done; return "", "", nil }})
			},
			"a Dialer": func() *redlock.Manager {
				dial := func(context.Context, string, string) (net.Conn, error) { <-done; return nil, io.EOF }
				return ping(redlock.Node{Dialer: dial})
			},
			"a pause": func() *redlock.Manager {
				m := r.newManager(redlock.Config{})
				go func() {
					_, _ = m.Lock(t.Context(), "a", redlock.WithBackoff(func(int) time.Duration { <-done; return 0 }))
				}()
				return m
			},
			"a hook": func() *redlock.Manager {
				m := r.newManager(redlock.Config{}, redlock.WithHooks(redlock.Hooks{Lost: func(redlock.LockEvent) { <-done }}))
				r.mustLock(m, "b", redlock.WithTTL(time.Second))
				advance(2 * time.Second)
				return m
			},
		} {
			m := use()
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			start := time.Now()
			if err := m.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > time.Second {
				t.Errorf("%s: Close = %v after %v, want DeadlineExceeded within 1s", name, err, time.Since(start))
			}
			cancel()
		}
		close(done)
		synctest.Wait()
	})
}

func TestCloseWithoutADeadlineTakesTwoSecondsAtMostAndNamesTheNodesThatDidNotConfirm(t *testing.T) {
	for name, fault := range map[string]func(r *rig){
		"the server has died":          func(r *rig) { r.nodes[0].Kill() },
		"it hangs":                     func(r *rig) { r.nodes[0].Pause() },
		"the user's client was closed": func(r *rig) { _ = r.clients[0].Close() },
	} {
		for _, opts := range [][]redlock.LockOption{nil, {redlock.WithNoExpiry()}} {
			t.Run(fmt.Sprintf("%s, no expiry %v", name, opts != nil), func(t *testing.T) {
				onClients(t, 3, func(t *testing.T, r *rig) {
					if name != "the user's client was closed" {
						r.Manager = r.newManager(redlock.Config{})
					}
					r.mustLock(r.Manager, "a", opts...)
					fault(r)
					advance(time.Second)
					ctx, cancel := context.WithCancel(t.Context()) // without a deadline
					defer time.AfterFunc(time.Minute, cancel).Stop()
					start := time.Now()
					err := r.Close(ctx)
					require.Between(t, "elapsed time", time.Since(start), 0, 2*time.Second)
					require.ErrorContains(t, err, nodeAddress(0))
					require.Equal(t, "the error names a healthy node", strings.Contains(err.Error(), nodeAddress(1)), false)
				})
			})
		}
	}
}

func TestCloseDoesNotWaitForAnExtendThatHasPanicked(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		defer func() {
			if recover() == nil {
				t.Error("Extend accepted a nil context, want a panic")
			}
			require.NoError(t, r.Close(t.Context()))
		}()
		var none context.Context
		_ = lock.Extend(none, 0)
	})
}

func TestAReleaseIsNotSentAgainBehindTheNextUseOfItsToken(t *testing.T) {
	type use = func(r *rig, token string) (*redlock.Lock, error)
	forEachCase(t, 1, redlock.Config{}, map[string]use{
		"Resume": func(r *rig, token string) (*redlock.Lock, error) { return r.Resume(r.t.Context(), "a", token) },
		"WithToken": func(r *rig, token string) (*redlock.Lock, error) {
			r.nodes[0].FlushAll()
			return r.TryLock(r.t.Context(), "a", redlock.WithToken(token))
		},
	}, func(t *testing.T, r *rig, again use) {
		old := r.mustLock(r.Manager, "a")
		r.nodes[0].ScriptFlush()
		r.mustLock(r.Manager, "b", redlock.WithToken("b")) // the node learns these two scripts again, but not the release
		r.Inspect(t.Context(), "b")
		advance(150 * time.Millisecond)
		r.nodes[0].SetDelay(0, 80*time.Millisecond)
		go old.Unlock(t.Context())
		advance(40 * time.Millisecond) // the first repeat of what is owed, at 250 ms, falls into the next call too
		r.nodes[0].Do("SCRIPT", "LOAD", scripts.Release)
		_, err := again(r, old.Token())
		require.NoError(t, err)
		advance(time.Second)
		r.requireKeys("a", 1)
	})
}
