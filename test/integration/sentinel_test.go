package integration

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// leaders are the names of three masters, each with a replica.
var leaders = []string{"a", "b", "c"}

// sentinelBeds has two tests at a time start Sentinels: each starts nine
// servers.
var sentinelBeds = make(chan struct{}, 2)

// behindSentinel are these masters as nodes that three Sentinels name.
// Everything is the test's own.
func behindSentinel(t *testing.T, options servers.SentinelOptions) (*quorum, *servers.Sentinels) {
	t.Helper()
	sentinelBeds <- struct{}{}
	t.Cleanup(func() { <-sentinelBeds })
	options.Masters = leaders
	s := servers.StartSentinels(t, home(), options)
	q := &quorum{}
	for _, group := range s.Groups {
		q.servers = append(q.servers, group.Servers[0])
		// The name tells the library's connections from all others.
		node, err := redlock.ParseNode("redis://" + strings.Join(s.Addrs(), ",") + "?client_name=voter&master=" + group.Name)
		must(t, err)
		q.nodes = append(q.nodes, node)
	}
	return q, s
}

// named are nodes that a form writes for each of the masters.
func named(write func(master string) any) (nodes []any) {
	for _, master := range leaders {
		nodes = append(nodes, write(master))
	}
	return nodes
}

func TestSentinelCanBeWrittenInEveryForm(t *testing.T) {
	shows(t, "C5", "C6", "C7", "unknown master name")
	q, s := behindSentinel(t, servers.SentinelOptions{})
	addrs, port := s.Addrs(), s.Servers[0].Port
	for _, write := range []func(master string) any{
		func(master string) any { return "redis://" + strings.Join(addrs, ",") + "/0?master=" + master },
		func(master string) any { return mapping{"host": "127.0.0.1", "port": port, "master": master} },
		func(master string) any {
			return mapping{"sentinels": []any{[]any{"localhost", port}, addrs[1]}, "master": master, "replicas": 1}
		},
		func(master string) any {
			client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: master, SentinelAddrs: addrs})
			t.Cleanup(func() { _ = client.Close() })
			return redlock.Client(client)
		},
	} {
		q.wantLocks(t, named(write), 0)
	}
	q.wantLocks(t, fmt.Sprintf("redis://%s?master=a,redis://%s redis://%s,%s?master=c", addrs[0], q.servers[1].Addr,
		addrs[1], addrs[2]), 0)
	q.wantRefused(t, named(func(string) any { return "redis://" + addrs[0] + "?master=nobody" })[:1], "nodes[0].master",
		"does not know it")
	q.wantRefused(t, []string{"redis://" + addrs[0] + "/0"}, "nodes[0]", "is a Sentinel")

	nodes, err := redlock.ParseNodes("redis://h?master=m") // nothing is connected to
	if err != nil || !slices.Equal(nodes[0].Sentinels, []string{"h:26379"}) {
		t.Errorf("by default Sentinel is asked at %v (%v)", nodes, err)
	}
}

func TestMasterAndSentinelHaveUsersPasswordsAndTLSOfTheirOwn(t *testing.T) {
	shows(t, "C6")
	masters, sentinels := servers.NewCA(t), servers.NewCA(t)
	q, s := behindSentinel(t, servers.SentinelOptions{
		Users: []string{"asker on >askers ~* &* +@all"}, TLS: &servers.TLS{CA: sentinels, Cert: sentinels.Server(t)},
		Master: servers.Options{
			Users: []string{"locker on >lockers ~* &* +@all"}, TLS: &servers.TLS{CA: masters, Cert: masters.Server(t)},
		},
	})
	both := filepath.Join(t.TempDir(), "both.pem")
	must(t, os.WriteFile(both, slices.Concat(masters.PEM, sentinels.PEM), 0o600))
	with := func(password, sentinelPassword, authorities string) []any {
		return named(func(master string) any {
			return fmt.Sprintf("rediss://locker:%s@%s?sentinel_username=asker&sentinel_password=%s&sentinel_tls=true"+
				"&ssl_ca_certs=%s&master=%s", password, strings.Join(s.Addrs(), ","), sentinelPassword,
				url.QueryEscape(authorities), master)
		})
	}
	q.wantLocks(t, with("lockers", "askers", both), 0)
	q.wantRefused(t, with("wrong", "askers", both), "nodes[0].password", "rejected the user name or password")
	q.wantRefused(t, with("lockers", "wrong", both), "nodes[0].sentinel_password", "rejected the user name or password")
	q.wantRefused(t, with("lockers", "askers", sentinels.File(t)), "nodes[0].ssl_ca_certs", "unknown authority")
	q.wantRefused(t, with("lockers", "askers", masters.File(t)), "nodes[0].ssl_ca_certs", "unknown authority")
}

// connectedTo reports whether s has a connection of the library.
func connectedTo(s *servers.Server) bool {
	clients, _ := s.Client.Do(context.Background(), "CLIENT", "LIST").Text()
	return strings.Contains(clients, " name=voter ")
}

// wantLeft fails unless the library soon leaves a server alone. It may connect
// to ask what the server is.
func wantLeft(t testing.TB, s *servers.Server) {
	t.Helper()
	eventually(t, func() error {
		if connectedTo(s) {
			return errors.New("the library uses the master that was replaced")
		}
		return nil
	})
}

// wantReplica fails unless Sentinel soon makes a replica of a master that was
// replaced.
func wantReplica(t testing.TB, s *servers.Server) {
	t.Helper()
	eventually(t, func() error {
		info, err := s.Client.Info(t.Context(), "replication").Result()
		if err == nil && !strings.Contains(info, "role:slave") {
			err = errors.New("the master that was replaced is no replica")
		}
		return err
	})
}

// A failover comes in three ways: it is told, the master dies, or the master is
// stopped, and comes back believing that it is one.
func TestALockSurvivesTheFailoverOfOneNodeAndTheNodeVotesWithTheNewMaster(t *testing.T) {
	shows(t, "failover")
	q, s := behindSentinel(t, servers.SentinelOptions{DownAfter: 500 * time.Millisecond})
	m := q.manager(t, brisk)
	lock := q.lock(t, m)
	for i, way := range []struct {
		leave, back func(*servers.Server, testing.TB)
	}{
		{nil, nil},
		{(*servers.Server).Kill, (*servers.Server).Restart},
		{(*servers.Server).Pause, (*servers.Server).Continue},
	} {
		group, old := s.Groups[i], s.Groups[i].Master(t)
		if way.leave == nil {
			group.Failover(t)
		} else {
			way.leave(old, t)
			group.AwaitFailover(t, old)
		}
		q.servers[i] = group.Master(t)
		must(t, lock.Extend(t.Context(), time.Hour))
		q.wantVotes(t, m, i)
		if way.back != nil {
			way.back(old, t)
		}
		wantReplica(t, old)
		wantLeft(t, old)
		wantHeld(t, lock)
	}
	_, err := m.TryLock(t.Context(), lock.Resource())
	wantErr(t, err, redlock.ErrTaken)
	must(t, lock.Unlock(t.Context()))
}

// The old master is cut off from its Sentinels and not from its clients: for
// them it is a master like before, and there are two.
func TestOfTwoMastersOfASplitBrainTheOldOneVotesNoLonger(t *testing.T) {
	shows(t, "split brain")
	q, s := behindSentinel(t, servers.SentinelOptions{DownAfter: 500 * time.Millisecond})
	m := q.manager(t, brisk)
	lock, old := q.lock(t, m), q.servers[0]
	ctx := t.Context()
	must(t, old.Client.ConfigSet(ctx, "requirepass", "nobody knows it").Err()) // who is logged in stays so
	eventually(t, func() error {
		clients, err := old.Client.ClientList(ctx).Result()
		for line := range strings.Lines(clients) {
			if strings.Contains(line, " name=sentinel-") {
				id := strings.TrimPrefix(strings.Fields(line)[0], "id=")
				err = errors.Join(errors.New("a Sentinel is connected"), old.Client.Do(ctx, "CLIENT", "KILL", "ID", id).Err())
			}
		}
		return err
	})
	s.Groups[0].AwaitFailover(t, old)
	q.servers[0] = s.Groups[0].Servers[1]
	q.wantVotes(t, m, 0)
	if info := old.Client.Info(ctx, "replication").Val(); !strings.Contains(info, "role:master") {
		t.Errorf("the old master is none any more: nothing is shown\n%s", info)
	}
	wantLeft(t, old)
	must(t, lock.Extend(ctx, 0))
	must(t, lock.Unlock(ctx))
}

// When all Sentinels are down, whoever is connected stays so. Then one is back,
// which has missed the failover: it names the old master, and is the only one
// that answers.
func TestSentinelsThatAreDownOrHaveMissedAFailoverCostNoVote(t *testing.T) {
	shows(t, "Sentinels all down", "stale answer of a Sentinel")
	q, s := behindSentinel(t, servers.SentinelOptions{})
	m := q.manager(t, brisk)
	lock, old, stale := q.lock(t, m), q.servers[0], s.Servers[2]
	s.Groups[0].Failover(t)
	q.servers[0] = s.Groups[0].Master(t)
	wantReplica(t, old)
	q.wantVotes(t, m, 0)
	for _, sentinel := range s.Servers {
		sentinel.Kill(t)
	}
	q.wantVotes(t, m, 0, 1, 2)
	stranger := q.open(t, brisk)
	_, err := stranger.TryLock(t.Context(), q.resource(t))
	wantErr(t, err, redlock.ErrNoQuorum)

	stale.Restart(t)
	must(t, stale.Client.Do(t.Context(), "SENTINEL", "REMOVE", "a").Err())
	must(t, stale.Client.Do(t.Context(), "SENTINEL", "MONITOR", "a", "127.0.0.1", old.Port, 2).Err())
	eventually(t, func() error { // the two masters that are still who they were are a majority
		lock, err := stranger.TryLock(t.Context(), q.resource(t))
		if err == nil {
			err = lock.Unlock(t.Context())
		}
		return err
	})
	q.wantVotes(t, m, 0, 1, 2)
	wantLeft(t, old)
	for _, sentinel := range s.Servers[:2] {
		sentinel.Restart(t)
	}
	q.wantVotes(t, stranger, 0, 1, 2)
	must(t, lock.Unlock(t.Context()))
}

// withReplicas are three masters whose votes need the word of a replica each.
func withReplicas(t *testing.T) (q *quorum, replicas []*servers.Server) {
	t.Helper()
	return withDistantReplicas(t, 0)
}

// withDistantReplicas is withReplicas with a round trip of rtt between master and replica.
func withDistantReplicas(t *testing.T, rtt time.Duration) (q *quorum, replicas []*servers.Server) {
	t.Helper()
	q = own(t, 6, servers.Options{Config: []string{"repl-diskless-sync-delay 0", "repl-ping-replica-period 1"}})
	replicas = q.servers[3:]
	q.servers, q.proxies, q.nodes = q.servers[:3], q.proxies[:3], q.nodes[:3]
	for i, master := range q.servers {
		q.nodes[i].Replicas = 1
		relay := proxy.StartRelay(t, master.Addr, rtt)
		must(t, replicas[i].Client.Do(t.Context(), "REPLICAOF", "127.0.0.1", relay.Port).Err())
	}
	for _, master := range q.servers {
		eventually(t, func() error {
			info, err := master.Client.Info(t.Context(), "replication").Result()
			if err == nil && !strings.Contains(info, "state=online") {
				err = errors.New("the replica is not online")
			}
			return err
		})
	}
	return q, replicas
}

func TestAGrantCountsOnlyWhenTheReplicasConfirmItAndElseLeavesNoKey(t *testing.T) {
	shows(t, "C2", "Resume", "silent replica")
	q, replicas := withReplicas(t)
	m := q.manager(t, brisk)
	replicas[0].Pause(t)
	lock, err := m.TryLock(t.Context(), q.resource(t)) // the others are a majority
	must(t, err)
	must(t, lock.Unlock(t.Context()))
	replicas[1].Pause(t)
	resource, kept := q.resource(t), q.resource(t)
	_, err = m.TryLock(t.Context(), resource)
	wantErr(t, err, redlock.ErrNoQuorum)
	wantNot(t, err, redlock.ErrTaken)
	q.put(t, kept, "mine", time.Minute, 0, 1, 2)
	_, err = m.Resume(t.Context(), kept, "mine")
	wantErr(t, err, redlock.ErrNoQuorum)
	for _, replica := range replicas[:2] {
		replica.Continue(t)
	}
	q.wantVotes(t, m, 0, 1, 2)
	q.wantFree(t, resource)
}

// The masters keep the key for long enough already when it is extended again,
// on a connection that has written nothing: only a write has the replicas
// asked.
func TestAnExtendOfWhatTheMastersAloneKeepDoesNotCount(t *testing.T) {
	shows(t, "H5", "silent replica")
	q, replicas := withReplicas(t)
	m := q.manager(t, brisk)
	lock := q.lock(t, m)
	for _, replica := range replicas {
		replica.Pause(t)
	}
	for _, ttl := range []time.Duration{10 * time.Minute, 5 * time.Minute} {
		wantErr(t, lock.Extend(t.Context(), ttl), redlock.ErrNoQuorum)
		for _, p := range q.proxies {
			p.Reset()
		}
		eventually(t, func() error { return m.Ping(t.Context()) })
	}
	for _, replica := range replicas {
		replica.Continue(t)
	}
	eventually(t, func() error { return lock.Extend(t.Context(), 5*time.Minute) })
	must(t, lock.Unlock(t.Context()))
}
