package redlock_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const (
	nearRoundTrip = 400 * time.Microsecond
	callGap       = 10 * time.Microsecond // between two calls of a pipelineRig
)

// A pipelineRig is a manager on a cluster client, whose calls all go to one shard.
type pipelineRig struct {
	*redlock.Manager
	t         *testing.T
	master    *fakeredis.Node
	calls     errgroup.Group
	called    int
	pipelines atomic.Int64 // that have started
}

// onShard runs f in a bubble, when the manager has a connection and has measured the round trip.
func onShard(t *testing.T, roundTrip time.Duration, f func(t *testing.T, p *pipelineRig)) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.NewCluster(t, rig.ClusterKind{})
		p := &pipelineRig{t: t, master: c.Home.Master()}
		p.master.SetDelay(roundTrip/2, roundTrip/2)
		client := c.NewClient(redis.ClusterOptions{Dialer: c.Net.DialContext})
		client.AddHook(rig.PipelineHook(func(_ []redis.Cmder, next func() error) error {
			p.pipelines.Add(1)
			return next()
		}))
		p.Manager = c.NewManagerOn(redlock.Client(client))
		require.NoError(t, p.Do(t.Context(), rig.SlotTag+"warm", rig.NoWork))
		synctest.Wait()
		p.pipelines.Store(0)
		f(t, p)
	})
}

// call starts n acquisitions, each callGap after the one before.
func (p *pipelineRig) call(n int) {
	for range n {
		p.called++
		resource := fmt.Sprint(rig.SlotTag, p.called)
		p.calls.Go(func() error {
			_, err := p.TryLock(p.t.Context(), resource)
			return err
		})
		faketime.Advance(callGap)
	}
}

// A few calls wait for a pipeline that is about to return, and then share one.
func TestPipeline_Short(t *testing.T) {
	t.Parallel()
	onShard(t, nearRoundTrip, func(t *testing.T, p *pipelineRig) {
		start := time.Now()
		p.call(1 + 15)
		require.NoError(t, p.calls.Wait())
		require.Equal(t, "pipelines", p.pipelines.Load(), 2)
		require.Equal(t, "elapsed time", time.Since(start), 2*nearRoundTrip)
	})
}

// Sixteen calls are worth a pipeline of their own.
func TestPipeline_Long(t *testing.T) {
	t.Parallel()
	onShard(t, nearRoundTrip, func(t *testing.T, p *pipelineRig) {
		p.call(1 + 16)
		require.Equal(t, "pipelines before the first has returned", p.pipelines.Load(), 2)
		require.NoError(t, p.calls.Wait())
	})
}

// A call does not wait for the round trip of another to a distant server.
func TestPipeline_DistantServer(t *testing.T) {
	t.Parallel()
	onShard(t, time.Millisecond, func(t *testing.T, p *pipelineRig) {
		p.call(3)
		require.Equal(t, "pipelines before the first has returned", p.pipelines.Load(), 3)
		require.NoError(t, p.calls.Wait())
	})
}

// A call does not wait for the WAIT of another, although the last release has found the master near.
func TestPipeline_DistantReplica(t *testing.T) {
	t.Parallel()
	const replicaRoundTrip = 28 * time.Millisecond
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].SetReplicas(1, replicaRoundTrip)
		node := redlock.Node{Client: r.NewClient(redis.Options{}), Replicas: 1}
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{node}, NodeTimeout: specTimeout})
		r.MustUnlock(r.MustLock(m, "warm"))
		first := r.LockAsync(m, "a")
		faketime.Advance(callGap)
		start := time.Now()
		r.MustLock(m, "b")
		require.Equal(t, "elapsed time", time.Since(start), replicaRoundTrip)
		require.Receive(t, "the first lock", first)
	})
}

// A pipeline that is stuck delays no call after its first millisecond, and an earlier one at most until the
// next tick.
func TestPipeline_Stuck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ after, wait time.Duration }{
		"later call": {after: time.Millisecond},
		"early call": {wait: link.Tick},
	} {
		t.Run(name, func(t *testing.T) {
			onShard(t, nearRoundTrip, func(t *testing.T, p *pipelineRig) {
				p.master.OnCommand(rig.When("EVALSHA", fakeredis.Action{Delay: 3 * link.Tick}))
				defer p.master.OnCommand(nil)
				p.call(1)
				faketime.Advance(c.after)
				p.call(1)
				faketime.Advance(c.wait)
				require.Equal(t, "pipelines", p.pipelines.Load(), 2)
				require.NoError(t, p.calls.Wait())
			})
		})
	}
}
