package table

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A deployment is the servers behind the nodes of a manager. Events happen to the first node.
type deployment struct {
	name     string
	features feature
	start    func(*run) []site
}

var deployments = []*deployment{
	{"server", 0, func(r *run) []site { return []site{r.startAddress(near)} }},
	{"sentinel", replica | lateDemotion, func(r *run) []site { return []site{r.startSentinels()} }},
	{"failover-address", replica | lateDemotion, func(r *run) []site { return []site{r.startAddress(near)} }},
	{"cluster", replica | slots, func(r *run) []site { return []site{r.startCluster()} }},
	{"quorum", replica | lateDemotion, func(r *run) []site {
		return []site{r.startAddress(near), r.startAddress(near), r.startAddress(far)}
	}},
	{"quorum-far-first", replica | lateDemotion, func(r *run) []site {
		return []site{r.startAddress(far), r.startAddress(near), r.startAddress(near)}
	}},
}

// An access is how the managers reach the nodes.
type access struct {
	name string
	node func(site, dialer) redlock.Node
}

var accesses = []*access{
	{"address", site.address},
	{"client", func(s site, dial dialer) redlock.Node { return redlock.Client(s.client(dial)) }},
}

// An acl is the permissions of the managers' user.
type acl struct {
	name  string
	rules func(*testing.T) []string
}

var acls = []*acl{
	{"documented-acl", documentedACL},
	{"no-channels", func(*testing.T) []string { return []string{"~*", "+@all"} }},
}

// A feature is what an event needs from a deployment.
type feature uint8

const (
	replica      feature = 1 << iota // that can be promoted
	lateDemotion                     // the old master can go on accepting writes after that
	slots
)

func (d *deployment) has(features feature) bool { return d.features&features == features }

// The round-trip times to a server.
const (
	near = 2 * time.Millisecond
	far  = 150 * time.Millisecond
)

// keyPrefix is that of the documented ACL.
const keyPrefix = "lock:"

// documentedACL returns the rules in the manual, with those that it adds for readers and for a cluster.
func documentedACL(t *testing.T) []string {
	rules := strings.Fields(pages.Blocks(t, root, "acl")[0].Text)
	for _, row := range pages.Rows(t, root, "Feature", "Additional permissions") {
		if row[0] == "Readers (`WithShared`)" || row[0] == "Redis Cluster" {
			rules = append(rules, strings.Fields(pages.Spans(row[1])[0])...)
		}
	}
	return rules
}

type dialer = rig.Dialer

// A site is the servers behind one node.
type site interface {
	address(dialer) redlock.Node
	client(dialer) redis.UniversalClient

	// masters returns the current masters. Events happen to the first.
	masters() []*fakeredis.Node

	// failOver promotes the replica of the first master with the data of that, and directs new connections to it.
	failOver()
}

// startServer starts a server at the next free address.
func (r *run) startServer(roundTrip time.Duration) *fakeredis.Node {
	return r.adopt(r.net.Start(r.t, fmt.Sprintf("10.0.0.%d:6379", len(r.servers)+1)), roundTrip)
}

// adopt configures a server that stores locks.
func (r *run) adopt(server *fakeredis.Node, roundTrip time.Duration) *fakeredis.Node {
	server.SetDelay(roundTrip/2, roundTrip/2)
	server.SetACL(r.aclRules...)
	server.OnRedirect(func(c fakeredis.Command) {
		if isAcquire(c) {
			r.redirectedAcquires.Add(1)
		}
	})
	r.servers = append(r.servers, server)
	return server
}

var acquireScripts = []*link.Script{link.NewScript(scripts.Set), link.NewScript(scripts.Acquire)}

// isAcquire reports whether a command is the acquire of a lock or of a reader.
func isAcquire(c fakeredis.Command) bool {
	isCalled := func(s *link.Script) bool { return c.Args[0] == s.Digest || c.Args[0] == s.Source }
	ofReader := slices.Contains(c.Args, "acquire") || slices.Contains(c.Args, "arrive")
	return c.Name == "SET" || ofReader || slices.ContainsFunc(acquireScripts, isCalled)
}

// noMaintenance keeps go-redis from looking up the host's name.
func noMaintenance() *maintnotifications.Config {
	return &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
}

// A replicaPair is a master and the server that replaces it.
type replicaPair struct {
	run             *run
	master, replica *fakeredis.Node
}

func (r *run) startPair(roundTrip time.Duration) replicaPair {
	p := replicaPair{run: r, master: r.startServer(roundTrip), replica: r.startServer(roundTrip)}
	p.replica.Demote()
	return p
}

func (p *replicaPair) masters() []*fakeredis.Node { return []*fakeredis.Node{p.master} }

// promote swaps the servers. In a quorum the replica has no data at all, which the other nodes must make up for.
func (p *replicaPair) promote() {
	if p.run.isQuorum() {
		p.run.loseAll()
	} else {
		require.NoError(p.run.t, p.master.CopyTo(p.replica))
	}
	p.replica.SetRole("master")
	p.master, p.replica = p.replica, p.master
}

// An addressSite has one address, which follows its master.
type addressSite struct {
	replicaPair
	name string
}

func (r *run) startAddress(roundTrip time.Duration) site {
	p := r.startPair(roundTrip)
	return &addressSite{p, p.master.Address()}
}

func (s *addressSite) address(dial dialer) redlock.Node {
	return redlock.Node{Host: s.name, Dialer: dial}
}

func (s *addressSite) client(dial dialer) redis.UniversalClient {
	return redis.NewClient(&redis.Options{Addr: s.name, Dialer: dial, MaintNotificationsConfig: noMaintenance()})
}

func (s *addressSite) failOver() {
	s.promote()
	s.run.net.Redirect(s.name, s.master)
}

// A sentinelSite has three Sentinels. They are at no distance, because a failover client asks them while it
// holds a mutex, and fake time stands still once another goroutine waits for that.
type sentinelSite struct {
	replicaPair
	sentinels []*fakeredis.Sentinel
}

var sentinelAddresses = []string{"10.0.2.1:26379", "10.0.2.2:26379", "10.0.2.3:26379"}

func (r *run) startSentinels() site {
	s := &sentinelSite{replicaPair: r.startPair(near)}
	for _, address := range sentinelAddresses {
		s.sentinels = append(s.sentinels, r.net.StartSentinel(r.t, address, s.master.Address()))
	}
	return s
}

func (s *sentinelSite) address(dial dialer) redlock.Node {
	return redlock.Node{Sentinels: sentinelAddresses, Master: fakeredis.MasterName, Dialer: dial}
}

func (s *sentinelSite) client(dial dialer) redis.UniversalClient {
	return redis.NewFailoverClient(&redis.FailoverOptions{
		SentinelAddrs: slices.Clone(sentinelAddresses), MasterName: fakeredis.MasterName, Dialer: dial,
	})
}

func (s *sentinelSite) failOver() {
	s.promote()
	for _, sentinel := range s.sentinels {
		sentinel.SwitchMaster(s.master.Address())
	}
}

// A clusterSite is a cluster of three shards.
type clusterSite struct {
	*fakeredis.Cluster
	run   *run
	seeds []string
	home  *fakeredis.Shard // initially, it has the contended resource
}

func (r *run) startCluster() site {
	s := &clusterSite{Cluster: r.net.StartCluster(r.t, 3), run: r}
	for _, shard := range s.Shards() {
		s.adopt(shard)
		s.seeds = append(s.seeds, shard.Master().Address())
	}
	s.home = s.Owner(keyPrefix + contended)
	return s
}

func (s *clusterSite) adopt(shard *fakeredis.Shard) *fakeredis.Shard {
	s.run.adopt(shard.Master(), near)
	s.run.adopt(shard.Replica(), near)
	return shard
}

func (s *clusterSite) address(dial dialer) redlock.Node {
	return redlock.Node{Cluster: s.seeds, Dialer: dial}
}

func (s *clusterSite) client(dial dialer) redis.UniversalClient {
	return redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: slices.Clone(s.seeds), Dialer: dial, MaintNotificationsConfig: noMaintenance(),
	})
}

func (s *clusterSite) masters() []*fakeredis.Node {
	masters := []*fakeredis.Node{s.home.Master()}
	for _, shard := range s.Shards() {
		if shard != s.home {
			masters = append(masters, shard.Master())
		}
	}
	return masters
}

func (s *clusterSite) failOver() { s.home.Failover() }
