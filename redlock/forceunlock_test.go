package redlock_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// ForceUnlock deletes the resource whatever its tokens are, and nothing else.
func TestForceUnlock_AllTokens(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 4, func(t *testing.T, r *rig.Rig) {
		for i, token := range []string{"one", "another", "one", "with a fence\x1f7"} {
			r.Nodes[i].Set("a", token, time.Duration(i)*time.Minute)
		}
		r.Nodes[0].Set("ab", "one", time.Minute)
		for range 2 { // that there is none is no error
			require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		}
		r.RequireKeys("a", 0)
		r.RequireKeys("ab", 1)
		require.NoError(t, r.ForceUnlock(t.Context(), "ab"))
		r.RequireKeys("ab", 0)
	})
}

// ForceUnlock does not delete the key of a holder that acquires after its read.
func TestForceUnlock_SparesNextHolder(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.SetKeys(time.Minute, time.Minute, time.Minute)
		for _, node := range r.Nodes {
			scripts := 0
			node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if c.Name == "EVALSHA" {
					scripts++
					if scripts == 2 { // the release
						node.Set("a", "the next one", time.Minute)
					}
				}
				return a
			})
		}
		require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		for i, node := range r.Nodes {
			require.Equal(t, fmt.Sprint("GET a on node ", i), node.Get("a"), "the next one")
		}
	})
}

// ForceUnlock fails if no node replies to its read in time.
func TestForceUnlock_ReadTimeout(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rig.ShortTimeout, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.SetKeys(0, 0, 0)
		for _, node := range r.Nodes {
			asked := false
			node.OnCommand(func(fakeredis.Command) (a fakeredis.Action) {
				if !asked {
					asked, a.Delay = true, 300*time.Millisecond
				}
				return a
			})
		}
		require.ErrorIs(t, r.ForceUnlock(t.Context(), "a"), redlock.ErrNoQuorum)
	})
}

// ForceUnlock deletes nothing after its context is done.
func TestForceUnlock_Deadline(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.SetKeys(0, 0, 0)
		r.Nodes[2].OnCommand(rig.When("EVAL", fakeredis.Action{Delay: 100 * time.Millisecond}))
		err := r.ForceUnlock(rig.WithTimeout(t, 50*time.Millisecond), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum, context.DeadlineExceeded)
		r.RequireKeys("a", 3)
	})
}

// ForceUnlock succeeds only if a majority confirms that the resource is gone.
func TestForceUnlock_Quorum(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]func(*fakeredis.Node){
		"dead": (*fakeredis.Node).Kill, "may not delete": func(node *fakeredis.Node) { node.Deny("del") },
		"keeps no lock": func(node *fakeredis.Node) { node.Do("DEL", "a"); node.Do("RPUSH", "a", "no", "lock") },
	}, func(t *testing.T, r *rig.Rig, fault func(*fakeredis.Node)) {
		r.SetKeys(0, 0, 0)
		fault(r.Nodes[2])
		require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		r.SetKeys(0, 0)
		fault(r.Nodes[1])
		require.ErrorIs(t, r.ForceUnlock(t.Context(), "a"), redlock.ErrNoQuorum)
	})
}

// ForceUnlock ends the manager's own lock at once, and notifies the waiters.
func TestForceUnlock_OwnLock(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, rarePolling, func(t *testing.T, r *rig.Rig) {
		lock, kept := r.MustLock(r.Manager, "a", redlock.WithNoExpiry()), r.MustLock(r.Manager, "b")
		won := r.LockAsync(r.NewManager(rarePolling), "a")
		settleWaiters()
		start := time.Now()
		require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		require.Equal(t, "Err", lock.Err(), redlock.ErrLost)
		require.Equal(t, "kept.Valid", kept.Valid(), true)
		require.Receive(t, "the waiter's lock", won)
		require.Between(t, "elapsed time", time.Since(start), 0, time.Second)
	})
}

// ForceUnlockAll takes its prefix literally, and deletes only keys that may be locks.
func TestForceUnlockAll_Prefix(t *testing.T) {
	t.Parallel()
	rig.OnBothTransportsWith(t, 3, redlock.Config{KeyPrefix: "lock:"}, func(t *testing.T, r *rig.Rig) {
		for _, prefix := range []string{"job:", "a*", "a?", "a[b]", `a\`, "[^a]", "*", "ü*", "a\n*"} {
			for _, node := range r.Nodes {
				node.FlushAll()
				for _, key := range []string{"ab", "a", "b", "axb", "jobs", prefix + "0", prefix + "1"} {
					node.Set("lock:"+key, "somebody's", 0)
				}
				node.Set("lock:"+prefix+"long", strings.Repeat("x", 2000), 0)
				node.Do("RPUSH", "lock:"+prefix+"list", "no", "lock")
			}
			r.Nodes[1].Set("lock:"+prefix+"on one node alone", "somebody's", 0)
			ours := r.MustLock(r.Manager, prefix+"ours")
			n, err := r.ForceUnlockAll(t.Context(), prefix)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("ForceUnlockAll(%q)", prefix), n, 4)
			require.Equal(t, "Err", ours.Err(), redlock.ErrLost)
			if n := len(r.Nodes[1].Keys()); n != 7 {
				t.Errorf("prefix %q: the remaining keys are %q, want 7", prefix, r.Nodes[1].Keys())
			}
		}
	})
}

// Without a key prefix, ForceUnlockAll deletes only this library's locks, and counts the strings that it leaves.
func TestForceUnlockAll_NoKeyPrefix(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		rig.Each(r.Nodes, func(node *fakeredis.Node) {
			node.Set("account:balance", "100", 0)
			node.Set("account:session", "", time.Hour)
			node.Set("account:long", strings.Repeat("x", 2000), 0)
		})
		r.Nodes[1].Set("account:name", "on one node alone", 0)
		other := r.NewManager(redlock.Config{})
		r.MustLock(other, "account:1", redlock.WithFence())
		r.MustLock(other, "account:2", redlock.WithShared())
		n, err := r.ForceUnlockAll(t.Context(), "account:")
		require.Equal(t, "ForceUnlockAll", n, 2)
		requirelock.ConfigError(t, err, "key_prefix", "left: 3")
		for key, want := range map[string]int{"balance": 3, "session": 3, "long": 3, "name": 1, "1": 0, "2": 0} {
			r.RequireKeys("account:"+key, want)
		}
	})
}

// ForceUnlockAll counts each resource once, names a dead node, and spares the library's own keys.
func TestForceUnlockAll_ManyResources(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{KeyPrefix: "redlock:"}, func(t *testing.T, r *rig.Rig) {
		for _, node := range r.Nodes {
			node.Set("redlock:{a}", "the library's own", 0)
			for i := range 600 {
				node.Set(fmt.Sprint("redlock:", i), "somebody's", 0)
			}
		}
		r.Nodes[2].Kill()
		n, err := r.ForceUnlockAll(t.Context(), "")
		require.Equal(t, "ForceUnlockAll", n, 600)
		require.ErrorContains(t, err, rig.NodeAddress(2))
		require.NotErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "remaining keys", len(r.Nodes[0].Keys()), 1)
	})
}

// A ForceUnlockAll that runs into its deadline does not blame the nodes.
func TestForceUnlockAll_Interrupted(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]string{
		"connecting": "PING", "dropping": "EVALSHA",
	}, func(t *testing.T, r *rig.Rig, command string) {
		r.SetKeys(0, 0, 0)
		rig.Each(r.Nodes, func(node *fakeredis.Node) {
			node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if c.Name == command {
					a.Delay = time.Second
				}
				return a
			})
		})
		_, err := r.ForceUnlockAll(rig.WithTimeout(t, 100*time.Millisecond), "a")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, redlock.ErrNoQuorum)
	})
}

// ForceUnlockAll ends with its deadline, even through a client that ignores it.
func TestForceUnlockAll_Deadline(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].OnCommand(rig.When("SCAN", fakeredis.Action{Delay: 3 * time.Second}))
		start := time.Now()
		_, err := r.ForceUnlockAll(rig.WithTimeout(t, 200*time.Millisecond), "a")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Between(t, "elapsed time", time.Since(start), 0, 200*time.Millisecond)
	})
}
