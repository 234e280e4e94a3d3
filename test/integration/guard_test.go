package integration

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// documentedACL returns the user that the documentation specifies, with further rules.
func documentedACL(t *testing.T, kind servers.Kind, further ...string) string {
	rules := strings.Fields(strings.TrimPrefix(pages.Blocks(t, "../..", "acl")[0].Text, "ACL SETUSER "))
	rules = append(rules, further...)
	if kind.Name == servers.Redis60.Name { // it has no channel permissions
		rules = slices.DeleteFunc(rules, func(rule string) bool { return rule == "resetchannels" || rule[0] == '&' })
	}
	return strings.Join(rules, " ")
}

// guardACL returns the user that the documentation specifies for the restart guard.
func guardACL(t *testing.T, kind servers.Kind) string {
	var rules []string
	for _, page := range pages.Read(t, "../..") {
		for _, span := range pages.Spans(page.Prose()) {
			if strings.HasPrefix(span, "~redlock:{fence} ") {
				rules = append(rules, strings.Fields(span)...)
			}
		}
	}
	return documentedACL(t, kind, rules...)
}

// withGuardACL runs a test on n new servers of each kind, as the documented user.
func withGuardACL(t *testing.T, n int, test func(t *testing.T, q *quorum)) {
	t.Helper()
	onEachKind(t, servers.All(), func(t *testing.T, kind servers.Kind) {
		q := newQuorum(t, servers.StartN(t, kind, n, servers.Options{Users: []string{guardACL(t, kind)}, Young: true}))
		for i := range q.nodes {
			q.nodes[i].Username = "locker"
			q.nodes[i].Password = "secret"
		}
		test(t, q)
	})
}

// guarded configures a service whose TTL equals its restart guard.
func guarded(name string, guard time.Duration) redlock.Config {
	return redlock.Config{KeyPrefix: "lock:" + name + ":", TTL: guard, RestartGuard: guard}
}

func tryJob(t *testing.T, m *redlock.Manager) error {
	_, err := m.TryLock(t.Context(), "job")
	return err
}

// While the guard is being raised, no operation makes a key outlast the old guard.
func TestGuard_Raise(t *testing.T) {
	t.Parallel()
	withGuardACL(t, 1, func(t *testing.T, q *quorum) {
		servers.Admit(t, q.open(t, guarded("a", time.Minute)))
		raised := q.manager(t, guarded("a", time.Hour))
		lock, err := raised.TryLock(t.Context(), "short", redlock.WithTTL(time.Minute), redlock.WithFence())
		require.NoError(t, err)
		require.ErrorIs(t, tryJob(t, raised), redlock.ErrNoQuorum)
		require.ErrorIs(t, lock.Extend(t.Context(), time.Hour), redlock.ErrNoQuorum)
		require.ErrorIs(t, lock.ExtendBy(t.Context(), time.Minute), redlock.ErrNoQuorum)
		if ttl := q.servers[0].Client.PTTL(t.Context(), "lock:a:short").Val(); ttl <= 0 || ttl > time.Minute {
			t.Errorf("PTTL = %v, want at most the old guard", ttl)
		}
		require.Eventually(t, func() error { // Admit returns nil for a node that votes, even if it cannot admit it
			servers.Admit(t, raised)
			return cycle(t.Context(), raised, newResource(t))
		})
		require.NoError(t, lock.Extend(t.Context(), time.Hour))
		require.Between(t, "PTTL", q.pttl(t, "lock:a:short", 0), longTTL, time.Hour)
	})
}

// A service with a short guard does not end the quarantine for one with a long guard.
func TestGuard_TwoServices(t *testing.T) {
	t.Parallel()
	withGuardACL(t, 1, func(t *testing.T, q *quorum) {
		long := q.open(t, guarded("long", time.Hour))
		servers.Admit(t, long)
		require.NoError(t, tryJob(t, long))
		q.servers[0].Restart(t)
		short := q.open(t, guarded("short", time.Second))
		require.Eventually(t, func() error { return tryJob(t, short) })
		_, err := q.open(t, guarded("long", time.Hour)).TryLock(t.Context(), "job", redlock.WithTTL(time.Second))
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		servers.Admit(t, long) // so that Close reaches the node
	})
}

// Admit does not admit a node that restarts while Admit waits for another node.
func TestGuard_RestartDuringAdmit(t *testing.T) {
	t.Parallel()
	withGuardACL(t, 3, func(t *testing.T, q *quorum) {
		cfg := guarded("a", time.Hour)
		m := q.open(t, cfg)
		cfg.Nodes = q.nodes[:1]
		q.cut(2)
		start := func() <-chan error { return async(func() error { return m.Admit(t.Context()) }) }
		admitted := start()
		require.Eventually(t, func() error { // until the first node has been admitted
			returned := len(admitted) > 0
			observer := q.open(t, cfg) // an older one would report the result of its last probe
			defer closeManager(t, observer)
			err := observer.Ping(t.Context())
			// A call may refuse the new server. Any further call could admit the restarted server.
			if err != nil && returned {
				admitted = start()
			}
			return err
		})
		q.servers[0].Restart(t)
		_ = require.Receive(t, "Admit", admitted) // it may report the node that is down
		require.ErrorIs(t, tryJob(t, q.open(t, cfg)), redlock.ErrNoQuorum)
	})
}

// Short-lived processes share one quarantine, which ends after the guard and no earlier.
func TestGuard_ShortLivedProcesses(t *testing.T) {
	t.Parallel()
	withGuardACL(t, 1, func(t *testing.T, q *quorum) {
		cfg := guarded("a", time.Second)
		first := q.open(t, cfg)
		servers.Admit(t, first)
		closeManager(t, first)
		q.servers[0].Restart(t)
		restarted := time.Now()
		require.Eventually(t, func() error {
			m := q.open(t, cfg)
			return errors.Join(tryJob(t, m), m.Close(t.Context()))
		})
		if elapsed := time.Since(restarted); elapsed < cfg.RestartGuard {
			t.Errorf("the quarantine ended after %v, want at least %v", elapsed, cfg.RestartGuard)
		}
	})
}

// A master is not quarantined when its first replica connects, which changes its replication ID.
func TestGuard_FirstReplica(t *testing.T) {
	t.Parallel()
	q := own(t, 1, servers.Options{Young: true, Config: []string{"repl-diskless-sync-delay 0"}})
	m := q.open(t, redlock.Config{RestartGuard: time.Hour})
	servers.Admit(t, m)
	q.servers[0].StartReplica(t, q.servers[0].Port, servers.Options{})
	q.lock(t, m)
}

// A promoted server keeps its locks and its vote when it frees its replication backlog, which resets
// master_replid2. Whatever can lose a lock still starts a quarantine after that.
func TestGuard_FreedBacklog(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(t *testing.T, s, other *servers.Server){
		"restart":   func(t *testing.T, s, _ *servers.Server) { s.Restart(t) },
		"promotion": func(t *testing.T, s, other *servers.Server) { s.CopyFrom(t, other) },
		"FLUSHALL":  func(t *testing.T, s, _ *servers.Server) { require.NoError(t, s.Client.FlushAll(t.Context()).Err()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onEachKind(t, servers.All(), func(t *testing.T, kind servers.Kind) {
				pair := servers.StartN(t, kind, 2,
					servers.Options{Durable: true, Config: []string{"repl-diskless-sync no"}, Young: true})
				s, other := pair[0], pair[1]
				s.CopyFrom(t, other)
				cfg := patient(guarded("a", time.Hour))
				cfg.Nodes = []redlock.Node{parse(t, s.URI())}
				m := openConfig(t, cfg)
				servers.Admit(t, m)
				lock := acquire(t, m, "held")

				s.FreeBacklog(t)
				require.NoError(t, lock.Extend(t.Context(), 0))
				require.NoError(t, cycle(t.Context(), openConfig(t, cfg), "job"))

				other.CopyFrom(t, s) // so that a copy brings back the guard's records
				lose(t, s, other)
				require.ErrorContains(t, tryJob(t, openConfig(t, cfg)), "quarantined until")
			})
		})
	}
}

// A server that restarts without its data is quarantined until the locks that it has forgotten have
// expired, and then votes again.
func TestGuard_RestartWithoutData(t *testing.T) {
	t.Parallel()
	cfg := redlock.Config{TTL: 3 * time.Second, RestartGuard: 3 * time.Second}
	onEachKind(t, servers.All(), func(t *testing.T, kind servers.Kind) {
		q := newQuorum(t, servers.StartN(t, kind, 3, servers.Options{}))
		servers.Admit(t, q.open(t, cfg))
		m, other := q.manager(t, cfg), q.manager(t, cfg)
		lock := acquireRetrying(t, m, "a")
		require.NoError(t, m.Ping(t.Context())) // follows the acquire on each connection
		q.drop(t, "a", 2)                       // as if only two nodes had granted it
		q.servers[0].Restart(t)
		for lock.Valid() {
			if _, err := other.TryLock(t.Context(), "a"); err == nil && lock.Valid() {
				t.Fatal("TryLock succeeded while the first lock was valid")
			}
			time.Sleep(10 * time.Millisecond)
		}
		q.servers[1].Kill(t) // so that a quorum needs the restarted node
		require.Eventually(t, func() error { return cycle(t.Context(), other, newResource(t)) })
		q.servers[1].Restart(t)
	})
}

// A promoted server that refuses writes has an outage, and is not misconfigured. Its quarantine starts when it
// accepts them again.
func TestGuard_WritesRefused(t *testing.T) {
	t.Parallel()
	onEachKind(t, servers.All(), func(t *testing.T, kind servers.Kind) {
		codes := []string{"OOM"}
		if kind.Name != servers.Redis60.Name { // its scripts ignore min-replicas-to-write
			codes = append(codes, "NOREPLICAS")
		}
		for _, code := range codes {
			for _, access := range []string{"URI", "client"} {
				t.Run(code+" by "+access, func(t *testing.T) {
					t.Parallel()
					pair := servers.StartN(t, kind, 2, servers.Options{Config: []string{"repl-diskless-sync no"}, Young: true})
					old, promoted := pair[0], pair[1]
					cfg := guarded("a", time.Second)
					servers.Admit(t, newQuorum(t, pair[:1]).open(t, cfg))
					promoted.CopyFrom(t, old)
					endRefusal := replyFaults[code].begin(t, promoted)

					cfg.Nodes = []redlock.Node{parse(t, promoted.URI())}
					if access == "client" {
						cfg.Nodes[0] = borrow(t, redis.NewClient(&redis.Options{Addr: promoted.Addr}))
					}
					m := openConfig(t, patient(cfg))
					for _, err := range []error{m.Ping(t.Context()), tryJob(t, m)} {
						require.ErrorIs(t, err, redlock.ErrNoQuorum)
						require.ErrorContains(t, err, code)
						require.Equal(t, "has a ConfigError", errors.As(err, new(*redlock.ConfigError)), false)
					}

					time.Sleep(cfg.RestartGuard) // a quarantine that had started already would end
					recovered := time.Now()
					endRefusal()
					acquireRetrying(t, m, "job")
					require.Between(t, "the quarantine", time.Since(recovered), cfg.RestartGuard, require.Deadline)
				})
			}
		}
	})
}
