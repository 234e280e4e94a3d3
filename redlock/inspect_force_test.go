package redlock_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

func TestInspectTellsWhoHoldsAResourceByMajorityAndNodeByNode(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.newManager(redlock.Config{Owner: "worker"}), "a")
		r.nodes[2].Do("DEL", "a")
		advance(4 * time.Second)
		state, err := r.Inspect(t.Context(), "a")
		want := redlock.NodeState{Token: lock.Token(), Owner: "worker", Remaining: 6 * time.Second}
		got := redlock.NodeState{Token: state.Token, Owner: state.Owner, Remaining: state.Remaining}
		require.NoError(t, err)
		require.Equal(t, "Locked", state.Locked, true)
		require.Equal(t, "Fence", state.Fence, 0)
		require.Equal(t, "holder", got, want)
		require.Equal(t, "len(Nodes)", len(state.Nodes), 3)
		want.Node = nodeAddress(1)
		require.Equal(t, "Nodes[1]", state.Nodes[1], want)
		require.Equal(t, "Nodes[2]", state.Nodes[2], redlock.NodeState{Node: nodeAddress(2)})
	})
}

func TestWhatAMajorityHasSaysWhoHoldsAResourceAndForHowLong(t *testing.T) {
	const s = time.Second
	long := strings.Repeat("x", 2000)
	for name, row := range map[string]struct {
		kept   []string // by each node: tokens
		ttl    []time.Duration
		locked bool
		token  string
		left   time.Duration
		fence  uint64
	}{
		"the majority's least":  {[]string{"x", "x", "x"}, []time.Duration{1 * s, 3 * s, 2 * s}, true, "x", 2 * s, 0},
		"a bare majority":       {[]string{"x", "x", "y"}, []time.Duration{1 * s, 3 * s, 9 * s}, true, "x", 1 * s, 0},
		"one without expiry":    {[]string{"x", "x", "x"}, []time.Duration{1 * s, 0, 2 * s}, true, "x", 2 * s, 0},
		"most without expiry":   {[]string{"x", "x", "x"}, []time.Duration{1 * s, 0, 0}, true, "x", -1, 0},
		"no majority for one":   {[]string{"x", "y", "z"}, []time.Duration{s, s, s}, true, "", 0, 0},
		"a minority":            {[]string{"x"}, []time.Duration{s}, false, "", 0, 0},
		"fences are the latest": {[]string{"x\x1f7", "x\x1f9", "x\x1f8"}, []time.Duration{s, s, s}, true, "x", s, 9},
		"the fence of a loser":  {[]string{"y\x1f9", "x\x1f5", "x\x1f5"}, []time.Duration{s, s, s}, true, "x", s, 5},
		"what is no lock":       {[]string{long, long}, []time.Duration{0, 0}, true, "", 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
				for i, value := range row.kept {
					r.nodes[i].Set("a", value, row.ttl[i])
				}
				state, err := r.Inspect(t.Context(), "a")
				require.NoError(t, err)
				require.Equal(t, "Locked", state.Locked, row.locked)
				require.Equal(t, "Token", state.Token, row.token)
				require.Equal(t, "Fence", state.Fence, row.fence)
				require.Equal(t, "Remaining", max(state.Remaining, -1), row.left)
			})
		})
	}
}

func TestInspectWithoutAMajorityReturnsWhatItHas(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.setKeys(0, 0, 0)
		r.nodes[0].Kill()
		if state, err := r.Inspect(t.Context(), "a"); state.Token != "mine" || state.Nodes[0].Err == nil || err != nil {
			t.Errorf("Inspect with a dead minority = %+v, %v; want the token and the error of node 0", state, err)
		}
		r.nodes[1].Kill()
		state, err := r.Inspect(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "Locked", state.Locked, false)
		require.Equal(t, "Nodes[2].Token", state.Nodes[2].Token, "mine")
		require.Equal(t, "Nodes[1] has an error", state.Nodes[1].Err != nil, true)
	})
}

func TestForceUnlockDropsEveryTokenThatANodeKeepsAndNothingElse(t *testing.T) {
	onBothTransports(t, 4, func(t *testing.T, r *rig) {
		for i, token := range []string{"one", "another", "one", "with a fence\x1f7"} {
			r.nodes[i].Set("a", token, time.Duration(i)*time.Minute)
		}
		r.nodes[0].Set("ab", "one", time.Minute)
		for range 2 { // that there is none is no error
			require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		}
		r.requireKeys("a", 0)
		r.requireKeys("ab", 1)
	})
}

func TestForceUnlockHitsNoHolderThatComesAfterItHasLooked(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		r.setKeys(time.Minute, time.Minute, time.Minute)
		for _, node := range r.nodes {
			scripts := 0
			node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if c.Name == "EVALSHA" {
					if scripts++; scripts == 2 { // the release
						node.Set("a", "the next one", time.Minute)
					}
				}
				return a
			})
		}
		require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		for i, node := range r.nodes {
			require.Equal(t, fmt.Sprint("GET a on node ", i), node.Get("a"), "the next one")
		}
	})
}

func TestForceUnlockIsNoSuccessWhereNoNodeHasSaidInTimeWhatItKeeps(t *testing.T) {
	bubble(t, 3, shortTimeout, func(t *testing.T, r *rig) {
		r.connect()
		r.setKeys(0, 0, 0)
		for _, node := range r.nodes {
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

func TestForceUnlockDropsNothingOnceItsCtxHasEnded(t *testing.T) {
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		r.setKeys(0, 0, 0)
		r.nodes[2].OnCommand(when("EVAL", fakeredis.Action{Delay: 100 * time.Millisecond}))
		err := r.ForceUnlock(withTimeout(t, 50*time.Millisecond), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum, context.DeadlineExceeded)
		r.requireKeys("a", 3)
	})
}

func TestForceUnlockNeedsTheWordOfAMajorityThatTheResourceIsGone(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]func(*fakeredis.Node){
		"dead": (*fakeredis.Node).Kill, "may not delete": func(node *fakeredis.Node) { node.Deny("del") },
		"keeps no lock": func(node *fakeredis.Node) { node.Do("DEL", "a"); node.Do("RPUSH", "a", "no", "lock") },
	}, func(t *testing.T, r *rig, fault func(*fakeredis.Node)) {
		r.setKeys(0, 0, 0)
		fault(r.nodes[2])
		require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		r.setKeys(0, 0)
		fault(r.nodes[1])
		require.ErrorIs(t, r.ForceUnlock(t.Context(), "a"), redlock.ErrNoQuorum)
	})
}

func TestALockOfThisManagerThatIsForcedIsLostAtOnceAndGoesToWhoeverWaits(t *testing.T) {
	bubble(t, 3, rarePolling, func(t *testing.T, r *rig) {
		lock, kept := r.mustLock(r.Manager, "a", redlock.WithNoExpiry()), r.mustLock(r.Manager, "b")
		won := r.lockAsync(r.newManager(rarePolling), "a")
		settleWaiters()
		start := time.Now()
		require.NoError(t, r.ForceUnlock(t.Context(), "a"))
		require.Equal(t, "Err", lock.Err(), redlock.ErrLost)
		require.Equal(t, "kept.Valid", kept.Valid(), true)
		<-won
		require.Between(t, "elapsed time", time.Since(start), 0, time.Second)
	})
}

func TestForceUnlockAllDropsWhatBeginsWithThePrefixAndMayBeALock(t *testing.T) {
	onBothTransports(t, 3, func(t *testing.T, r *rig) {
		for _, prefix := range []string{"job:", "a*", "a?", "a[b]", `a\`, "[^a]", "*", "ü*", "a\n*"} {
			for _, node := range r.nodes {
				node.FlushAll()
				for _, key := range []string{"ab", "a", "b", "axb", "jobs", prefix + "0", prefix + "1"} {
					node.Set(key, "somebody's", 0)
				}
				node.Set(prefix+"long", strings.Repeat("x", 2000), 0)
				node.Do("RPUSH", prefix+"list", "no", "lock")
			}
			r.nodes[1].Set(prefix+"on one node alone", "somebody's", 0)
			ours := r.mustLock(r.Manager, prefix+"ours")
			n, err := r.ForceUnlockAll(t.Context(), prefix)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("ForceUnlockAll(%q)", prefix), n, 4)
			require.Equal(t, "Err", ours.Err(), redlock.ErrLost)
			if n := len(r.nodes[1].Keys()); n != 7 {
				t.Errorf("prefix %q: the remaining keys are %q, want 7", prefix, r.nodes[1].Keys())
			}
		}
	})
}

func TestForceUnlockAllOfManyResourcesCountsEachOnceAndLeavesTheLibrarysOwn(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{KeyPrefix: "redlock:"}, func(t *testing.T, r *rig) {
		for _, node := range r.nodes {
			node.Set("redlock:{a}", "the library's own", 0)
			for i := range 600 {
				node.Set(fmt.Sprint("redlock:", i), "somebody's", 0)
			}
		}
		r.nodes[2].Kill()
		n, err := r.ForceUnlockAll(t.Context(), "")
		require.Equal(t, "ForceUnlockAll", n, 600)
		require.ErrorContains(t, err, nodeAddress(2))
		require.NotErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "remaining keys", len(r.nodes[0].Keys()), 1)
	})
}

func TestForceUnlockAllThatIsCutShortBlamesNoNode(t *testing.T) {
	forEachCase(t, 3, redlock.Config{}, map[string]string{
		"connecting": "PING", "dropping": "EVALSHA",
	}, func(t *testing.T, r *rig, command string) {
		r.setKeys(0, 0, 0)
		each(r.nodes, func(node *fakeredis.Node) {
			node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if c.Name == command {
					a.Delay = time.Second
				}
				return a
			})
		})
		_, err := r.ForceUnlockAll(withTimeout(t, 100*time.Millisecond), "a")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, redlock.ErrNoQuorum)
	})
}
