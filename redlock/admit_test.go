package redlock_test

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Admit ends no other service's quarantine.
func TestAdmit_OtherPrefix(t *testing.T) {
	t.Parallel()
	cfg := guardAndTTL(time.Minute, "x:")
	rig.Bubble(t, 3, cfg, func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		l := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes[:2], (*fakeredis.Node).StartEmpty)
		require.NoError(t, r.NewManager(guardAndTTL(time.Minute, "new:")).Admit(t.Context()))
		r.RequireExclusion(l, r.NewManager(cfg))
	})
}

// Admit does not admit nodes that restart during the call.
func TestAdmit_StalledMajority(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, guardAndTTL(time.Minute, ""), func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Admit(t.Context()))
		l := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes[:2], func(n *fakeredis.Node) { n.Stall(true) })
		m := r.NewManager(guardAndTTL(time.Minute, ""))
		go m.Admit(t.Context())
		faketime.Advance(800 * time.Millisecond)
		rig.Each(r.Nodes[:2], func(n *fakeredis.Node) { n.StartEmpty(); n.Stall(false) })
		faketime.Advance(5 * time.Second)
		r.RequireExclusion(l, m)
	})
}

// Admit admits a healthy node in another region.
func TestAdmit_FarNode(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, guardAndTTL(time.Hour, ""), func(t *testing.T, r *rig.Rig) {
		r.Nodes[2].SetDelay(70*time.Millisecond, 70*time.Millisecond)
		require.NoError(t, r.Admit(t.Context()))
		faketime.Advance(10 * time.Second)
		r.MustLock(r.Manager, "a")
		faketime.Advance(time.Second)
		r.RequireKeys("a", 3)
	})
}

// Admit does not admit a node that restarts after the call began.
func TestAdmit_LaterRestart(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, guardOf(time.Minute, ""), map[string]func(*fakeredis.Node){
		"killed": (*fakeredis.Node).Kill, "cut off": func(n *fakeredis.Node) { n.Blackhole(true) },
	}, func(t *testing.T, r *rig.Rig, fault func(*fakeredis.Node)) {
		fault(r.Nodes[0])
		admitted := make(chan error)
		go func() { admitted <- r.Admit(t.Context()) }()
		faketime.Advance(300 * time.Millisecond)
		r.Nodes[0].Blackhole(false)
		rig.Each(r.Nodes[:2], (*fakeredis.Node).StartEmpty)
		<-admitted
		faketime.Advance(5 * time.Second)
		requireNoQuorum(r, r.Manager)
		faketime.Advance(time.Minute)
		r.MustLock(r.Manager, "a")
	})
}

// Admit returns when its context is done, even if a user's client does not.
func TestAdmit_ClientHangs(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		cfg := guardOf(time.Minute, "")
		cfg.Nodes = []redlock.Node{redlock.Client(r.NewClient(redis.Options{}))}
		r.Nodes[0].Pause()
		start := time.Now()
		err := r.NewManager(cfg).Admit(rig.WithTimeout(t, time.Second))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Between(t, "elapsed time", time.Since(start), 0, time.Second)
	})
}

// Admit ends the quarantine of new nodes at once.
func TestAdmit_EndsQuarantine(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, minuteGuard(), func(t *testing.T, r *rig.Rig) {
		requireNoQuorum(r, r.Manager)
		start := time.Now()
		require.NoError(t, r.Admit(t.Context()))
		r.MustLock(r.Manager, "a")
		require.Between(t, "elapsed time", time.Since(start), 0, 300*time.Millisecond)
	})
}

// Admit does not wait for the return of a node that has gone down, however long the timeouts are.
func TestAdmit_NodeGoesDown(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		cfg := guardOf(time.Minute, "")
		cfg.NodeTimeout = time.Minute
		for i := range r.Nodes {
			cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: rig.NodeAddress(i), ConnectTimeout: time.Minute})
		}
		m := r.NewManager(cfg)
		admitWithin := func(limit time.Duration) {
			start := time.Now()
			require.NoError(t, m.Admit(t.Context()))
			require.Between(t, "elapsed time", time.Since(start), 0, limit)
		}
		admitWithin(time.Second)

		r.Nodes[1].Pause() // meanwhile, node 0 is admitted and goes down
		time.AfterFunc(100*time.Millisecond, func() {
			r.Nodes[0].Kill()
			r.Nodes[1].Resume()
		})
		admitWithin(4 * time.Second)
		admitWithin(time.Second)
	})
}
