package rig

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// SlotTag starts the resources of the tests on a cluster, so that they all share one slot.
const SlotTag = "{b}"

// A Cluster is an in-memory cluster of three shards, in fake time.
type Cluster struct {
	*fakeredis.Cluster
	T     *testing.T
	Net   *fakeredis.Net
	Kind  ClusterKind
	Seeds []string

	// These are for new managers.
	KeyPrefix string
	Options   []redlock.Option

	Home, Other *fakeredis.Shard // initially, Home has the slot of SlotTag
}

// A ClusterKind is one way to configure a cluster as a node.
type ClusterKind struct {
	Client   bool // the application's ClusterClient
	ReadOnly bool // of that client
	Member   bool // the plain address of one member
	Replicas int
	Shards   int // 0 means 3
}

// ClusterKinds are the kinds that OnClusters runs, by the name of the subtest.
var ClusterKinds = map[string]ClusterKind{
	"seeds":           {},
	"seeds-replicas":  {Replicas: 1},
	"member":          {Member: true},
	"client":          {Client: true},
	"client-replicas": {Client: true, Replicas: 1},
	"client-readonly": {Client: true, ReadOnly: true},
}

// OnClusters runs f for each kind, in a subtest with its own bubble and cluster.
func OnClusters(t *testing.T, f func(t *testing.T, c *Cluster)) {
	t.Helper()
	for name, kind := range ClusterKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { f(t, NewCluster(t, kind)) })
		})
	}
}

// NewCluster returns a cluster for a test that is already in a bubble.
func NewCluster(t *testing.T, kind ClusterKind) *Cluster {
	t.Cleanup(func() { faketime.Sleep(10 * time.Second) }) // go-redis does not wait for its background dials
	c := &Cluster{T: t, Net: fakeredis.NewNet(), Kind: kind}
	c.Cluster = c.Net.StartCluster(t, cmp.Or(kind.Shards, 3))
	for _, shard := range c.Shards() {
		ConfigureShard(shard)
		c.Seeds = append(c.Seeds, shard.Master().Address())
	}
	c.Home = c.Owner(SlotTag)
	c.Other = c.Shards()[2]
	return c
}

// ConfigureShard gives both members of shard a round-trip time of RTT, and one replica that acknowledges writes.
func ConfigureShard(shard *fakeredis.Shard) {
	for _, n := range []*fakeredis.Node{shard.Master(), shard.Replica()} {
		n.SetDelay(RTT/2, RTT/2)
		n.SetReplicas(1, 0)
	}
}

// AddShard adds a shard that is configured like the others.
func (c *Cluster) AddShard() *fakeredis.Shard {
	shard := c.Cluster.AddShard()
	ConfigureShard(shard)
	return shard
}

// NewManager returns a manager whose only node is the cluster.
func (c *Cluster) NewManager() *redlock.Manager {
	c.T.Helper()
	return c.NewManagerVia(c.Net.DialContext)
}

// NewManagerVia is like NewManager, with another dialer.
func (c *Cluster) NewManagerVia(dial Dialer) *redlock.Manager {
	c.T.Helper()
	node := redlock.Node{Cluster: c.Seeds, Dialer: dial}
	switch {
	case c.Kind.Member:
		node = redlock.Node{Host: c.Seeds[1], Dialer: dial}
	case c.Kind.Client:
		node = redlock.Client(c.NewClient(redis.ClusterOptions{ReadOnly: c.Kind.ReadOnly, Dialer: dial}))
	}
	return c.NewManagerOn(node)
}

// NewClient returns a client for the cluster that is closed with the test. options must have a Dialer.
func (c *Cluster) NewClient(options redis.ClusterOptions) *redis.ClusterClient {
	options.Addrs = slices.Clone(c.Seeds)
	options.Protocol = 2
	options.DisableIdentity = true
	options.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	client := redis.NewClusterClient(&options)
	c.T.Cleanup(func() { _ = client.Close() })
	return client
}

// NewManagerOn returns a manager whose only node is the given one. It is closed with the test.
func (c *Cluster) NewManagerOn(node redlock.Node) *redlock.Manager {
	c.T.Helper()
	node.Replicas = c.Kind.Replicas
	m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{node}, KeyPrefix: c.KeyPrefix}, c.Options...)
	require.NoError(c.T, err)
	c.T.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		require.NoError(c.T, m.Close(ctx))
	})
	return m
}

// MustLock acquires resource with TryLock.
func (c *Cluster) MustLock(m *redlock.Manager, resource string, opts ...redlock.LockOption) *redlock.Lock {
	c.T.Helper()
	lock, err := m.TryLock(c.T.Context(), resource, opts...)
	require.NoError(c.T, err)
	return lock
}

// EachMember calls f for every master and every replica.
func (c *Cluster) EachMember(f func(*fakeredis.Node)) {
	for _, shard := range c.Shards() {
		f(shard.Master())
		f(shard.Replica())
	}
}

// OtherTag selects a slot of the other shard.
const OtherTag = "{a}"

// TimeLock returns how long m takes to acquire a free resource in the slot of tag.
func (c *Cluster) TimeLock(m *redlock.Manager, tag string) time.Duration {
	c.T.Helper()
	start := time.Now()
	lock := c.MustLock(m, tag+"timed")
	took := time.Since(start)
	require.NoError(c.T, lock.Unlock(c.T.Context()))
	return took
}

// IsMasterCheck reports whether c is the check with which a manager identifies a master.
func IsMasterCheck(c fakeredis.Command) bool {
	return c.Name == "EVAL" && c.Args[0] == scripts.Identify
}

// CountChecks counts the checks that a node receives, and refuses them with the given error, if any.
func CountChecks(n *fakeredis.Node, refusal string) *atomic.Int64 {
	var checks atomic.Int64
	n.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
		if IsMasterCheck(c) {
			checks.Add(1)
			if refusal != "" {
				a.Reply = "-" + refusal + "\r\n"
			}
		}
		return a
	})
	return &checks
}
