package servers

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/internal/loopback"
)

const (
	clusterShards = 3
	clusterSlots  = 16384

	// The cluster-node-timeout is long, so that a slow machine causes no failover, except
	// during [Cluster.DetectFailures].
	nodeTimeout      = 2 * patience
	shortNodeTimeout = 2 * time.Second
)

// ClusterOptions configure a [Cluster]. The zero value is three masters with one replica each.
type ClusterOptions struct {
	// Member configures every server of the cluster.
	Member Options

	// NoReplicas starts the masters only.
	NoReplicas bool

	// TwoReplicas gives each master a second replica.
	TwoReplicas bool
}

// Cluster is a Redis Cluster that starts with three shards.
type Cluster struct {
	Servers []*Server // all members

	// Masters and Replicas are the initial roles. Replicas[i] replicates Masters[i%len(Masters)].
	Masters, Replicas []*Server

	options  ClusterOptions
	ids      map[*Server]string
	busPorts map[*Server]string
}

// StartCluster starts a cluster that stops with the test. It returns when all slots are served, all replicas are
// synchronized, and the masters are past their grace period. With [Installed], the members are local processes.
func StartCluster(t testing.TB, kind Kind, options ClusterOptions) *Cluster {
	t.Helper()
	Need(t, kind)
	size := 2 * clusterShards
	switch {
	case options.NoReplicas:
		size = clusterShards
	case options.TwoReplicas:
		size = 3 * clusterShards
	}
	members := startMembers(t, kind, size, options)
	c := &Cluster{
		Servers:  members,
		Masters:  members[:clusterShards:clusterShards],
		Replicas: members[clusterShards:],
		options:  options,
		ids:      map[*Server]string{},
		busPorts: map[*Server]string{},
	}
	// The second meeting announces the replicas, which gossip takes seconds to do.
	for _, step := range []formingStep{
		c.identify, c.assignEpochs(members), c.assignSlots, c.meet, c.replicate, c.meet, c.awaitReady,
	} {
		if err := step(t.Context()); err != nil {
			t.Fatalf("forming a cluster of %s: %v", kind, err)
		}
	}
	for _, master := range c.Masters {
		master.AwaitAge(t)
	}
	return c
}

// Addrs returns the addresses of the initial masters.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, master := range c.Masters {
		addrs = append(addrs, master.Addr)
	}
	return addrs
}

// URI returns a cluster URI with the password and with the initial masters as seeds.
func (c *Cluster) URI() string {
	options := c.Servers[0].options
	u := url.URL{Scheme: "redis+cluster", Host: strings.Join(c.Addrs(), ",")}
	if options.TLS != nil {
		u.Scheme = "rediss+cluster"
	}
	if options.Password != "" {
		u.User = url.UserPassword("", options.Password)
	}
	return u.String()
}

// DetectFailures makes the running members soon mark a killed or paused one as failed, and
// promote its replica, until restore is called.
func (c *Cluster) DetectFailures(t testing.TB) (restore func()) {
	t.Helper()
	c.SetNodeTimeout(t, shortNodeTimeout)
	return func() { c.SetNodeTimeout(t, nodeTimeout) }
}

// SetNodeTimeout sets the cluster-node-timeout of the running members.
func (c *Cluster) SetNodeTimeout(t testing.TB, timeout time.Duration) {
	t.Helper()
	for _, s := range c.running() {
		err := s.Client.ConfigSet(t.Context(), "cluster-node-timeout", fmt.Sprint(timeout.Milliseconds())).Err()
		if err != nil {
			t.Fatalf("CONFIG SET on %s: %v", s.Addr, err)
		}
	}
}

func (o ClusterOptions) member() Options {
	member := o.Member.replicated()
	member.Config = append(member.Config,
		"cluster-enabled yes",
		"cluster-announce-ip "+loopback.Host,
		fmt.Sprintf("cluster-node-timeout %d", nodeTimeout.Milliseconds()),
	)
	if member.TLS != nil {
		member.Config = append(member.Config, "tls-cluster yes")
	}
	return member
}

// startMembers starts n servers that stop with the test and belong to no cluster yet.
func startMembers(t testing.TB, kind Kind, n int, options ClusterOptions) []*Server {
	t.Helper()
	members, err := startAll(n, func(int) (*Server, error) {
		return startMember(t.Context(), kind, options.member())
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stopAll(members); err != nil {
			t.Errorf("stopping the cluster: %v", err)
		}
	})
	return members
}

// startMember retries with another port, because the bus port of Redis 6.0 is always
// 10,000 above the client port, where an outgoing connection may occupy it.
func startMember(ctx context.Context, kind Kind, options Options) (*Server, error) {
	for attempt := 1; ; attempt++ {
		s, err := start(ctx, kind, options, loopback.Port())
		occupied := err != nil && strings.Contains(err.Error(), "Address already in use")
		if !occupied || attempt == 5 {
			return s, err
		}
	}
}

// A formingStep brings new members closer to being part of the cluster.
type formingStep func(context.Context) error

func (c *Cluster) identify(ctx context.Context) error {
	for _, s := range c.Servers {
		if c.ids[s] != "" {
			continue
		}
		// The only line is "<id> <ip>:<port>@<bus port>[,<hostname>] ...".
		line, err := s.Client.ClusterNodes(ctx).Result()
		if err != nil {
			return err
		}
		fields := strings.Fields(line)
		c.ids[s] = fields[0]
		_, bus, _ := strings.Cut(fields[1], "@")
		c.busPorts[s], _, _ = strings.Cut(bus, ",")
	}
	return nil
}

// assignEpochs gives unused epochs to new members, whose masters must come first and get the higher ones.
//
// Every member starts as a master, and announces its master's epoch once it is a replica. A peer can receive
// the older announcement last. If that has the higher epoch, Valkey 9 ignores all later ones as stale.
func (c *Cluster) assignEpochs(members []*Server) formingStep {
	return func(ctx context.Context) error {
		epoch, err := currentEpoch(ctx, c.Servers[0])
		if err != nil {
			return err
		}
		for _, s := range slices.Backward(members) {
			epoch++
			if err := s.Client.Do(ctx, "CLUSTER", "SET-CONFIG-EPOCH", epoch).Err(); err != nil {
				return err
			}
		}
		return nil
	}
}

func currentEpoch(ctx context.Context, s *Server) (epoch int, err error) {
	info, err := s.Client.ClusterInfo(ctx).Result()
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(info, "cluster_current_epoch:")
	_, err = fmt.Sscan(value, &epoch)
	return epoch, err
}

func (c *Cluster) assignSlots(ctx context.Context) error {
	for i, master := range c.Masters {
		first := i * clusterSlots / clusterShards
		last := (i+1)*clusterSlots/clusterShards - 1
		if err := master.Client.ClusterAddSlotsRange(ctx, first, last).Err(); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) meet(ctx context.Context) error {
	for i, s := range c.Servers {
		for _, peer := range c.Servers[:i] {
			err := s.Client.Do(ctx, "CLUSTER", "MEET", loopback.Host, peer.Port, c.busPorts[peer]).Err()
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Cluster) replicate(ctx context.Context) error {
	for i, replica := range c.Replicas {
		if infoHas(ctx, replica, "replication", "role:slave") == nil {
			continue
		}
		// The command fails until the replica has met its master.
		err := await(ctx, func(ctx context.Context) error {
			return replica.Client.ClusterReplicate(ctx, c.ids[c.Masters[i%len(c.Masters)]]).Err()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) awaitReady(ctx context.Context) error {
	return await(ctx, func(ctx context.Context) error {
		for _, s := range c.Servers {
			if err := c.checkView(ctx, s); err != nil {
				return err
			}
		}
		for i, replica := range c.Replicas {
			if err := infoHas(ctx, replica, "replication", "master_link_status:up"); err != nil {
				return err
			}
			if err := checkOnline(ctx, c.Masters[i%len(c.Masters)], replica); err != nil {
				return err
			}
		}
		return nil
	})
}

// checkView returns nil if s serves requests and knows every replica.
func (c *Cluster) checkView(ctx context.Context, s *Server) error {
	info, err := s.Client.ClusterInfo(ctx).Result()
	if err != nil {
		return err
	}
	nodes, err := s.Client.ClusterNodes(ctx).Result()
	if err != nil {
		return err
	}
	serving := strings.Contains(info, "cluster_state:ok")
	covered := strings.Contains(info, fmt.Sprint("cluster_slots_ok:", clusterSlots))
	if !serving || !covered || strings.Count(nodes, "slave") != len(c.Replicas) {
		return fmt.Errorf("%s is not ready:\n%s%s", s.Addr, info, nodes)
	}
	return checkEndpoints(ctx, s)
}

// checkEndpoints returns nil if s has an endpoint for every member that serves slots. A host name
// arrives some pings after its member, and until then CLUSTER SLOTS has "?" for it. go-redis keeps
// such an address for a minute, and each reload of its slot map can spend 0.8s on dialing it.
func checkEndpoints(ctx context.Context, s *Server) error {
	ranges, err := s.Client.ClusterSlots(ctx).Result() //nolint:staticcheck // Redis 6.0 has no CLUSTER SHARDS
	if err != nil {
		return err
	}
	for _, r := range ranges {
		for _, member := range r.Nodes {
			if strings.HasPrefix(member.Addr, "?") {
				return fmt.Errorf("%s does not know the host name of %s", s.Addr, member.Addr)
			}
		}
	}
	return nil
}

// AwaitRestartable returns when s has saved a view of the cluster that it can load again.
// A member makes up a shard ID for each peer until the peer sends its own, so for a moment a
// replica and its master can differ. Valkey 8.1 refuses to start from a file saved then.
// It needs CLUSTER SHARDS, which Redis has since 7.0.
func (c *Cluster) AwaitRestartable(t testing.TB, s *Server) {
	t.Helper()
	err := await(t.Context(), func(ctx context.Context) error {
		shards, err := s.Client.Do(ctx, "CLUSTER", "SHARDS").Slice()
		if err != nil {
			return err
		}
		if len(shards) != len(c.Masters) {
			return fmt.Errorf("%s sees %d shards, want %d", s.Addr, len(shards), len(c.Masters))
		}
		return s.Client.ClusterSaveConfig(ctx).Err()
	})
	if err != nil {
		t.Fatal(err)
	}
}
