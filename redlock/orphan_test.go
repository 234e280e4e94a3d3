package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

func TestACallerThatIsCancelledAfterAnyMessageLeavesNoKey(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 3} {
		for k := 1; ; k++ {
			cancelled := false
			bubble(t, n, redlock.Config{}, func(t *testing.T, r *rig) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				r.net.OnMessage(func(i int) {
					if i == k {
						cancel()
						cancelled = true
					}
				})
				lock, err := r.Lock(ctx, "a")
				r.net.OnMessage(nil)
				if err == nil {
					if err := lock.Unlock(ctx); err != nil && !errors.Is(err, context.Canceled) {
						t.Errorf("canceled at message %d: Unlock = %v, want nil or Canceled", k, err)
					}
				} else if !errors.Is(err, context.Canceled) {
					t.Errorf("canceled at message %d: Lock = %v, want nil or Canceled", k, err)
				}
				advance(cleanupTime)
				r.requireKeys("a", 0)
			})
			if !cancelled {
				if k < 5*n {
					t.Fatalf("Lock exchanged %d messages, want at least %d", k, 5*n)
				}
				break
			}
		}
	}
}

func TestAnAcquireWhoseConnectionIsCutLeavesNoKey(t *testing.T) {
	for name, cut := range map[string]fakeredis.Action{
		"before it is executed":      {Cut: true},
		"after it is executed":       {CutReply: true},
		"in the middle of its reply": {CutReply: true, CutAt: 3},
		"reply lost":                 {DropReply: true},
		"request lost":               {Drop: true},
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				r.connect()
				for _, node := range r.nodes[:2] {
					once := true
					node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
						if once && (c.Name == "SET" || c.Name == "EVAL") {
							once, a = false, cut
						}
						return a
					})
				}
				if lock, err := r.TryLock(t.Context(), "a", redlock.WithTTL(time.Minute)); err == nil {
					r.mustUnlock(lock) // a user's client may have asked again
				} else if !errors.Is(err, redlock.ErrNoQuorum) {
					t.Errorf("TryLock = %v, want nil or ErrNoQuorum", err)
				}
				advance(2 * cleanupTime)
				r.requireKeys("a", 0)
			})
		})
	}
}

// executeLate has a node execute the next acquire only when told, however many
// countConnections have come and gone since. What comes behind it there, it loses or
// executes then.
func executeLate(node *fakeredis.Node, lose bool) (now func()) {
	until, first := make(chan struct{}), 0
	node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
		switch {
		case first == 0 && (c.Name == "SET" || c.Name == "EVAL"):
			first, a.Until = c.Conn, until
		case c.Conn == first:
			a.Drop = lose
		}
		return a
	})
	return func() { close(until) }
}

func TestAnAcquireThatIsExecutedAfterItsReleaseIsReleasedAgain(t *testing.T) {
	for _, deny := range []bool{false, true} {
		t.Run(fmt.Sprintf("CLIENT KILL denied %v", deny), func(t *testing.T) {
			bubble(t, 3, redlock.Config{TTL: time.Minute, NodeTimeout: time.Second / 4}, func(t *testing.T, r *rig) {
				r.connect()
				var execute []func()
				for _, node := range r.nodes[:2] {
					if deny {
						node.Deny("client|kill")
					}
					execute = append(execute, executeLate(node, true))
				}
				_, err := r.TryLock(t.Context(), "a")
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				advance(5 * time.Second) // the connections have been given up and remade
				r.requireKeys("a", 0)
				execute[0]()
				execute[1]()
				advance(20 * time.Second)
				r.requireKeys("a", 0)
			})
		})
	}
}

func TestALateReleaseOfAFailedAttemptTakesNothingFromTheNext(t *testing.T) {
	bubble(t, 1, redlock.Config{TTL: time.Minute, NodeTimeout: time.Second / 4}, func(t *testing.T, r *rig) {
		r.nodes[0].Deny("client|kill")
		r.connect()
		execute := executeLate(r.nodes[0], false)
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		advance(5 * time.Second) // its connection has been given up, its release behind it
		lock := r.mustLock(r.Manager, "a")
		execute()
		advance(10 * time.Second)
		require.Equal(t, "GET a", r.nodes[0].Get("a"), lock.Token())
	})
}

func TestAReleaseNeverOvertakesItsAcquire(t *testing.T) {
	for name, late := range map[string]time.Duration{
		"on the way": 300 * time.Millisecond, "while it connects": 400 * time.Millisecond,
	} {
		t.Run(name, func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				if name == "on the way" {
					r.connect()
				}
				each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(late, 0) })
				ctx := withTimeout(t, 250*time.Millisecond)
				_, err := r.TryLock(ctx, "a", redlock.WithTTL(time.Minute))
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				advance(2 * cleanupTime)
				r.requireKeys("a", 0)
			})
		})
	}
}

func TestAStoppedServerThatExecutesWhatItHasBufferedKeepsNoKey(t *testing.T) {
	for _, stopped := range []time.Duration{100 * time.Millisecond, 900 * time.Millisecond, 5 * time.Second, time.Minute} {
		t.Run(stopped.String(), func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				r.connect()
				each(r.nodes[:2], (*fakeredis.Node).Pause)
				_, err := r.TryLock(t.Context(), "a")
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				advance(stopped)
				each(r.nodes[:2], (*fakeredis.Node).Resume)
				advance(cleanupTime)
				r.requireKeys("a", 0)
			})
		})
	}
}

func TestUnlockReachesNodesThatDidNotAnswerTheAcquire(t *testing.T) {
	for _, pause := range []time.Duration{100 * time.Millisecond, 3 * time.Second} { // its connection lives, or not
		t.Run(pause.String(), func(t *testing.T) {
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				r.connect()
				r.nodes[2].Pause()
				lock := r.mustLock(r.Manager, "a", redlock.WithTTL(time.Minute))
				advance(pause)
				r.mustUnlock(lock)
				r.nodes[2].Resume()
				advance(cleanupTime)
				r.requireKeys("a", 0)
			})
		})
	}
}

func TestAReleaseThatIsLostIsAskedForAgain(t *testing.T) {
	bubble(t, 1, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
		r.connect()
		first := r.nodes[0].Conns()[0]
		r.nodes[0].SetDelay(time.Millisecond, 0) // so that the last release arrives after the call has returned
		r.nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			a.DropReply = c.Name == "SET"
			a.Drop = c.Conn == first && strings.HasPrefix(c.Name, "EVAL")
			return a
		})
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		r.requireKeys("a", 1)
		advance(2 * cleanupTime)
		r.requireKeys("a", 0)
	})
}

func TestACancelledCallWithAGivenTokenLeavesNoKeyAndCanBeRepeated(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		r.connect()
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(20*time.Millisecond, 20*time.Millisecond) })
		_, err := r.TryLock(withTimeout(t, 10*time.Millisecond), "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		advance(cleanupTime)
		r.requireKeys("a", 0)
		_, err = r.TryLock(t.Context(), "a", redlock.WithToken("mine"))
		require.NoError(t, err)
	})
}

func TestLockWithAGivenTokenWaitsForASlowFirstConnection(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		each(r.nodes, func(node *fakeredis.Node) { node.SetDelay(50*time.Millisecond, 50*time.Millisecond) })
		lock, err := r.Lock(withTimeout(t, 5*time.Second), "a", redlock.WithToken("mine"))
		require.NoError(t, err)
		r.mustUnlock(lock)
	})
}

func TestAFailedTryForgetsNothingThatAnEarlierUseOfItsTokenHasLeft(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		refuse := func(line string) {
			r.nodes[2].FailWith("set", line)
			r.nodes[2].FailWith("del", line)
		}
		first := r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Hour))
		refuse("LOADING Redis is loading the dataset in memory")
		r.mustUnlock(first)
		r.mustLock(r.newManager(redlock.Config{}), "a", redlock.WithTTL(time.Minute))
		_, err := r.TryLock(t.Context(), "a", redlock.WithToken("mine"), redlock.WithTTL(2*time.Second))
		require.ErrorIs(t, err, redlock.ErrTaken)
		advance(10 * time.Second)
		refuse("")
		advance(10 * time.Second)
		r.requireKeys("a", 2)
	})
}

func TestCloseDoesNotWaitForATokenThatWasUsedTwiceWhereOldConnectionsStay(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[2].Deny("client|kill")
		r.connect()
		r.nodes[2].Pause()
		r.mustUnlock(r.mustLock(r.Manager, "b"))
		advance(6 * time.Second) // the connection is given up
		r.nodes[2].Resume()
		advance(2 * time.Second)
		r.connect()
		advance(12 * time.Second) // what was sent on it has expired
		r.nodes[2].SetDelay(5*time.Millisecond, 5*time.Millisecond)
		for range 2 {
			r.mustUnlock(r.mustLock(r.Manager, "a", redlock.WithToken("mine"), redlock.WithTTL(time.Minute)))
		}
		require.NoError(t, r.Close(t.Context()))
	})
}

func TestANodeThatComesBackGetsHundredsOfOwedReleasesAtOnce(t *testing.T) {
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		for i := range 300 {
			r.mustLock(r.Manager, fmt.Sprint(i), redlock.WithTTL(time.Hour))
		}
		r.nodes[0].Kill()
		for _, lock := range r.Held() {
			_ = lock.Unlock(t.Context())
		}
		r.nodes[0].Start()
		advance(2 * time.Second) // go-redis caches dial errors for a second, and the next probe follows within one
		require.Equal(t, "remaining keys", len(r.nodes[0].Keys()), 0)
	})
}
