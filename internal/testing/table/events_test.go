package table

import (
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// An event is a routine change of the servers or the network. It returns when the servers work again.
//
// It must tell the rules what to excuse: with outageFor that a server cannot vote, even for no time at all, with
// widespread that this concerns other servers too, and with loseWritesFor or loseAll that one loses data.
// If it stops servers with killFor, the rules also expect calls to fail sooner.
type event struct {
	name   string
	needs  feature
	happen func(r *run, master *fakeredis.Node)
}

var events = []*event{
	{"none", 0, func(*run, *fakeredis.Node) {}},
	{"short-restart", 0, func(r *run, master *fakeredis.Node) {
		r.killFor(shortOutage, master)
	}},
	{"long-restart", 0, func(r *run, master *fakeredis.Node) {
		r.killFor(longOutage, master)
	}},
	{"empty-restart", 0, func(r *run, _ *fakeredis.Node) {
		r.loseAll()
		r.disconnectAll((*fakeredis.Node).StartEmpty)
		faketime.Sleep(r.gracePeriod()) // which is no outage, because calls wait for its end
	}},
	{"hang", 0, func(r *run, master *fakeredis.Node) {
		master.Pause()
		r.outageFor(longOutage)
		master.Resume()
	}},
	{"lasting-crash", 0, func(r *run, _ *fakeredis.Node) { r.killFor(lastingOutage, r.decidingMasters()...) }},
	{"lasting-silence", 0, func(r *run, _ *fakeredis.Node) {
		silent := r.decidingMasters()
		for _, master := range silent {
			master.Blackhole(true)
		}
		r.outageFor(lastingOutage)
		for _, master := range silent {
			master.Blackhole(false)
		}
	}},
	{"paused-writes", 0, func(r *run, master *fakeredis.Node) {
		unpause := master.PauseWrites()
		r.outageFor(longOutage)
		unpause()
	}},
	{"crash-failover", replica, func(r *run, master *fakeredis.Node) { r.failOverAfter(master, master.Kill) }},
	{"hang-failover", replica, func(r *run, master *fakeredis.Node) { r.failOverAfter(master, master.Pause) }},
	{"planned-failover", lateDemotion, func(r *run, master *fakeredis.Node) {
		r.sites[0].failOver()
		r.loseWritesFor(2 * time.Second)
		master.Demote()
		master.KillClients()
	}},
	{"demotion", replica, func(r *run, master *fakeredis.Node) {
		master.Demote()
		r.sites[0].failOver()
		r.outageFor(0)
	}},
	{"writable-demotion", lateDemotion, func(r *run, master *fakeredis.Node) {
		master.SetRole("slave")
		r.sites[0].failOver()
		r.loseWritesFor(roleCheckTime)
	}},
	{"rolling-restart", 0, func(r *run, _ *fakeredis.Node) {
		r.widespread = r.deployment.has(slots)
		for i, master := range r.masters() {
			if i > 0 {
				faketime.Sleep(6*time.Second - restartTime)
			}
			master.Kill()
			r.loseAll()
			r.outageFor(restartTime)
			master.StartEmpty()
		}
		if !r.isQuorum() { // work resumes only then
			faketime.Sleep(r.gracePeriod())
		}
	}},
	{"migration", slots, func(r *run, _ *fakeredis.Node) {
		cluster := r.sites[0].(*clusterSite)
		cluster.migrate(cluster.home, cluster.adopt(cluster.AddShard()), 4*time.Second)
	}},
	{"young-master", slots, func(r *run, _ *fakeredis.Node) {
		cluster := r.sites[0].(*clusterSite)
		added := cluster.adopt(cluster.AddShard())
		added.Master().Start()
		cluster.migrate(cluster.home, added, 0)
		r.outageFor(0)
		faketime.Sleep(r.gracePeriod())
	}},
	{"reset-connections", 0, func(r *run, _ *fakeredis.Node) { r.disconnectAll((*fakeredis.Node).KillClients) }},
	{"dropped-connections", 0, func(r *run, _ *fakeredis.Node) { r.disconnectAll((*fakeredis.Node).DropConnections) }},
	{"script-flush", 0, func(r *run, _ *fakeredis.Node) {
		for _, master := range r.masters() {
			master.ScriptFlush()
		}
	}},
}

const (
	shortOutage   = 1500 * time.Millisecond
	longOutage    = 4500 * time.Millisecond // the manual says that a renewed lock survives almost 5s
	lastingOutage = 12 * time.Second        // longer than any call may wait, and than the TTL
	restartTime   = 500 * time.Millisecond  // of each server in a rolling restart

	replicationLag = 200 * time.Millisecond
	electionTime   = 3 * time.Second

	// roleCheckTime is how long a manager may take to notice that a server which accepts writes is a replica.
	roleCheckTime = 5*time.Second + 100*time.Millisecond
)

// gracePeriod returns the longest one, after a server has started.
func (r *run) gracePeriod() time.Duration {
	if r.deployment.has(slots) {
		return 5 * time.Second
	}
	return 3 * time.Second
}

// decidingMasters returns the first master, and in a quorum enough others to make a majority.
func (r *run) decidingMasters() []*fakeredis.Node {
	r.widespread = r.isQuorum()
	return r.masters()[:len(r.sites)/2+1]
}

// killFor stops some masters, and starts them with their data after d.
func (r *run) killFor(d time.Duration, masters ...*fakeredis.Node) {
	for _, master := range masters {
		master.Kill()
	}
	r.refusesDials = true
	r.outageFor(d)
	for _, master := range masters {
		master.Start()
	}
	if !r.isQuorum() { // work resumes only then
		r.graceEnd = r.now() + r.gracePeriod()
	}
}

// failOverAfter replaces a master that fails, and whose replica lacks its last writes.
func (r *run) failOverAfter(master *fakeredis.Node, fail func()) {
	replicated := r.startServer(near)
	require.NoError(r.t, master.CopyTo(replicated))
	r.loseWritesFor(replicationLag)
	fail()
	r.outageFor(electionTime / 2)
	if cluster, ok := r.sites[0].(*clusterSite); ok {
		cluster.home.MarkFailed()
		r.widespread = true
	}
	r.outageFor(electionTime / 2)
	require.NoError(r.t, replicated.CopyTo(master))
	r.sites[0].failOver()
}

// disconnectAll ends the connections to all masters, which accept new ones at once.
func (r *run) disconnectAll(disconnect func(*fakeredis.Node)) {
	for _, master := range r.masters() {
		disconnect(master)
	}
	r.widespread = true
	r.outageFor(0)
}

// migrate moves the slots of the contended resource and of all locks on a shard, which takes d.
func (s *clusterSite) migrate(from, to *fakeredis.Shard, d time.Duration) {
	migrations := []*fakeredis.Migration{s.Migrate(keyPrefix+contended, to)}
	for _, key := range from.Master().Keys() {
		if strings.HasPrefix(key, keyPrefix) {
			migrations = append(migrations, s.Migrate(key, to))
		}
	}
	for _, step := range []func(*fakeredis.Migration){(*fakeredis.Migration).MoveKeys, (*fakeredis.Migration).Finish} {
		faketime.Sleep(d / 2)
		for _, m := range migrations {
			step(m)
		}
	}
}

// outageFor records that a server cannot vote from now on, and returns after d.
func (r *run) outageFor(d time.Duration) {
	from := r.now()
	if last := len(r.outages) - 1; last >= 0 && r.outages[last].to == from {
		from = r.outages[last].from
		r.outages = r.outages[:last]
	}
	faketime.Sleep(d)
	r.outages = append(r.outages, span{from, r.now()})
}

// loseWritesFor records that what a server is sent from now on may be lost, and returns after d.
func (r *run) loseWritesFor(d time.Duration) {
	from := r.now()
	faketime.Sleep(d)
	r.losses = append(r.losses, loss{span: span{from, r.now()}})
}

// loseAll records that a server has just lost all its data.
func (r *run) loseAll() { r.losses = append(r.losses, loss{span: span{r.now(), r.now()}, total: true}) }
