package redlock_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// batchRig is a rig whose manager's writes can be held up.
type batchRig struct {
	*rig.Rig
	held atomic.Pointer[chan struct{}]
}

type heldConn struct {
	net.Conn
	rig *batchRig
}

func (c heldConn) Write(b []byte) (int, error) {
	if held := c.rig.held.Load(); held != nil {
		<-*held
	}
	return c.Conn.Write(b)
}

// holdWrites leaves each link with a command that is still to be written.
func (r *batchRig) holdWrites() (resume func()) {
	held := make(chan struct{})
	r.held.Store(&held)
	for range len(r.Nodes) + 1 {
		go r.Ping(r.T.Context())
		synctest.Wait()
	}
	return func() { close(held) }
}

// withBatches runs f on two nodes, in the databases 0 and 1, on which the manager has tried batching.
func withBatches(t *testing.T, prepare func(*fakeredis.Node), f func(t *testing.T, r *batchRig)) {
	t.Helper()
	rig.Bubble(t, 2, redlock.Config{}, func(t *testing.T, plain *rig.Rig) {
		r := &batchRig{Rig: plain}
		if prepare != nil {
			rig.Each(r.Nodes, prepare)
		}
		r.Manager = r.NewManager(r.config())
		require.NoError(t, errors.Join(r.unlockAtOnce(r.lockMany())...))
		f(t, r)
	})
}

func (r *batchRig) config() redlock.Config {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := r.Net.DialContext(ctx, network, address)
		return heldConn{conn, r}, err
	}
	return redlock.Config{
		NodeTimeout: rig.ShortTimeout.NodeTimeout,
		TTL:         time.Hour,
		Nodes:       []redlock.Node{{Host: "10.0.0.1", Dialer: dial}, {Host: "10.0.0.2", DB: 1, Dialer: dial}},
	}
}

// lockMany acquires the resources 0 to 39.
func (r *batchRig) lockMany(opts ...redlock.LockOption) (locks []*redlock.Lock) {
	for i := range 40 {
		locks = append(locks, r.MustLock(r.Manager, strconv.Itoa(i), opts...))
	}
	return locks
}

// unlockAtOnce returns the error of each Unlock.
func (r *batchRig) unlockAtOnce(locks []*redlock.Lock) []error {
	return r.atOnce(locks, func(lock *redlock.Lock) error { return lock.Unlock(r.T.Context()) })
}

// atOnce calls f for all locks while no write ends, so that their releases are sure to meet.
func (r *batchRig) atOnce(locks []*redlock.Lock, f func(*redlock.Lock) error) []error {
	resume := r.holdWrites()
	errs := make([]error, len(locks))
	var callers sync.WaitGroup
	for i, lock := range locks {
		callers.Go(func() { errs[i] = f(lock) })
	}
	faketime.Advance(rig.RTT)
	resume()
	callers.Wait()
	synctest.Wait()
	return errs
}

func isBatch(c fakeredis.Command) bool { return c.Name == "EVALSHA" && c.Args[1] == "40" }

func (r *batchRig) requireBatch(want bool) {
	r.T.Helper()
	for i, node := range r.Nodes {
		if got := slices.ContainsFunc(node.Commands(), isBatch); got != want {
			r.T.Fatalf("node %d executed a batch: %v, want %v", i, got, want)
		}
	}
}

// Each release in a batch has its own result.
func TestBatch_Results(t *testing.T) {
	t.Parallel()
	withBatches(t, nil, func(t *testing.T, r *batchRig) {
		locks, node := r.lockMany(redlock.WithFence()), r.Nodes[0]
		node.Set("3", "thief", 0)
		node.Do("DEL", "5", "7")
		node.Do("LPUSH", "7", "data")
		lost := map[int]error{3: redlock.ErrLost, 5: redlock.ErrLost, 7: redlock.ErrLost}
		for i, err := range r.unlockAtOnce(locks) {
			if !errors.Is(err, lost[i]) {
				t.Errorf("Unlock of lock %d = %v, want %v", i, err, lost[i])
			}
		}
		require.Equal(t, "remaining keys", strings.Join(node.Keys(), " "), "3 7 redlock:{fence}")
		r.requireBatch(true)
	})
}

// A batch notifies the waiters in each node's database.
func TestBatch_Notifies(t *testing.T) {
	t.Parallel()
	withBatches(t, nil, func(t *testing.T, r *batchRig) {
		locks, other := r.lockMany(), r.NewManager(r.config())
		require.NoError(t, other.Ping(t.Context())) // a manager subscribes only on connected nodes
		won := r.LockAsync(other, "9")
		faketime.Advance(rig.RTT)
		require.NoError(t, errors.Join(r.unlockAtOnce(locks)...))
		faketime.Advance(rig.RTT)
		require.Equal(t, "waiters with the lock", len(won), 1)
		r.requireBatch(true)
	})
}

// No command overtakes a batched release of its key.
func TestBatch_KeyOrder(t *testing.T) {
	t.Parallel()
	withBatches(t, nil, func(t *testing.T, r *batchRig) {
		unlockAnd := func(next func(*redlock.Lock) error) error {
			return r.atOnce([]*redlock.Lock{r.MustLock(r.Manager, "a")}, func(lock *redlock.Lock) error {
				go lock.Unlock(t.Context())
				faketime.Sleep(rig.RTT / 2)
				return next(lock)
			})[0]
		}
		err := unlockAnd(func(old *redlock.Lock) error { _, err := r.Resume(t.Context(), "a", old.Token()); return err })
		require.ErrorIs(t, err, redlock.ErrNotHeld)
		require.NoError(t, unlockAnd(func(*redlock.Lock) error {
			_, err := r.Lock(t.Context(), "a", redlock.WithAttempts(1))
			return err
		}))
	})
}

// A batch that fails leaves no key. One that is refused is sent again as single releases.
func TestBatch_Failure(t *testing.T) {
	t.Parallel()
	for reply, want := range map[string]error{
		"-BUSY with a script\r\n": nil,
		":1\r\n":                  redlock.ErrNoQuorum, "$1\r\n1\r\n": redlock.ErrNoQuorum, "?": redlock.ErrNoQuorum,
	} {
		withBatches(t, nil, func(t *testing.T, r *batchRig) {
			locks := r.lockMany()
			r.Nodes[0].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if isBatch(c) {
					a.Reply = reply
				}
				return a
			})
			err := r.unlockAtOnce(locks)[0]
			faketime.Advance(5 * time.Second)
			if left := r.Nodes[0].Keys(); len(left) > 0 || !errors.Is(err, want) {
				t.Errorf("reply %q: Unlock = %v and the keys are %q, want %v and none", reply, err, left, want)
			}
		})
	}
}

// A server that may be a sharding proxy receives no batch, or none after it has refused one.
func TestBatch_NotThroughProxy(t *testing.T) {
	t.Parallel()
	for _, prepare := range []func(*fakeredis.Node){
		func(node *fakeredis.Node) { node.Deny("info") },
		func(node *fakeredis.Node) {
			node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if c.Name == "EVALSHA" && c.Args[1] != "1" {
					a.Reply = "-CROSSSLOT Keys in request don't hash to the same slot\r\n"
				}
				return a
			})
		},
	} {
		withBatches(t, prepare, func(t *testing.T, r *batchRig) {
			require.NoError(t, errors.Join(r.unlockAtOnce(r.lockMany())...))
			r.requireBatch(false)
		})
	}
}

// Batching resumes after SCRIPT FLUSH.
func TestBatch_AfterScriptFlush(t *testing.T) {
	t.Parallel()
	withBatches(t, nil, func(t *testing.T, r *batchRig) {
		r.Nodes[0].ScriptFlush()
		for range 3 { // the batch that fails, one with the source, and one by its digest again
			require.NoError(t, errors.Join(r.unlockAtOnce(r.lockMany())...))
		}
		if sent := r.Nodes[0].Commands(); !isBatch(sent[len(sent)-1]) {
			t.Error("the last releases were sent one by one, want a batch")
		}
	})
}
