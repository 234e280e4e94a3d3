package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"gopkg.in/yaml.v3"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A server that cannot or must not vote is reported with the setting to correct, and the other nodes
// still form a quorum.
func TestConfig_UnusableServer(t *testing.T) {
	t.Parallel()
	locked := servers.Options{Password: "right"}
	var wrong []redlock.Node
	for _, c := range []struct {
		options      servers.Options
		change       func(n *redlock.Node)
		field, words string
	}{
		{locked, func(*redlock.Node) {}, "nodes[0].password", "NOAUTH"},
		{locked, func(n *redlock.Node) { n.Password = "wr0ng" }, "nodes[0].password", "WRONGPASS"},
		{servers.Options{}, func(n *redlock.Node) { n.DB = 99 }, "nodes[0].db", "no such database"},
		{servers.Options{Config: []string{"cluster-enabled yes"}}, func(*redlock.Node) {}, "nodes[0]", "of a cluster"},
		{servers.Options{Config: []string{"replicaof " + absentMaster, "replica-read-only no"}}, func(*redlock.Node) {},
			"nodes[0]", "is a replica"},
	} {
		q := shared(t, 3)
		c.options.Young = true
		q.nodes[0] = redlock.Addr("127.0.0.1", servers.Start(t, servers.Default, c.options).Port)
		c.change(&q.nodes[0])
		wrong = append(wrong, q.nodes[0])
		m := q.open(t, redlock.Config{})
		require.Eventually(t, func() error { return checkConfigError(m.Ping(t.Context()), c.field, c.words) })
		lock, err := m.TryLock(t.Context(), newResource(t)) // the others are a majority
		require.NoError(t, err)
		require.NoError(t, lock.Unlock(t.Context()))
	}
	m := new(quorum).open(t, redlock.Config{Nodes: wrong})
	require.Eventually(t, func() error { // the error may come before the first node's reply
		_, err := m.TryLock(t.Context(), "any")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		return checkConfigError(err, "nodes[0].password", "NOAUTH")
	})

	q := shared(t, 3)
	q.nodes[1] = redlock.Addr("localhost", q.nodes[0].Port)
	m = q.open(t, redlock.Config{})
	require.Eventually(t, func() error {
		if err := m.Ping(t.Context()); err == nil || !strings.Contains(err.Error(), "one server") {
			return fmt.Errorf("Ping = %v, want it to report that two nodes are one server", err)
		}
		return nil
	})

	renamed := own(t, 3, servers.Options{Config: []string{`rename-command EVAL ""`, `rename-command EVALSHA ""`}})
	err := cycle(t.Context(), open(t, renamed.nodes...), newResource(t))
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	require.ErrorContains(t, err, "unknown command")
}

// A mapping is a node as JSON or YAML describes it.
type mapping = map[string]any

// awkwardPassword has all characters that are special in a URI.
const awkwardPassword = "p@s:s/w?r&d=1,2%41#+;"

var escapedPassword = url.QueryEscape(awkwardPassword)

// wantLocks requires that a manager for nodes, an argument of ParseNodes, stores a lock in the
// database db of every server.
func (q *quorum) wantLocks(t *testing.T, nodes any, db int) {
	t.Helper()
	parsed, err := redlock.ParseNodes(nodes)
	require.NoError(t, err)
	lock, err := q.manager(t, redlock.Config{Nodes: parsed}).TryLock(t.Context(), newResource(t))
	require.NoError(t, err)
	for _, s := range q.servers {
		conn := s.Client.Conn()
		require.NoError(t, conn.Select(t.Context(), db).Err())
		require.Eventually(t, func() error {
			if value := conn.Get(t.Context(), lock.Resource()).Val(); value != lock.Token() {
				return fmt.Errorf("%s: GET = %q in database %d, want the token", s.Addr, value, db)
			}
			return nil
		})
		require.NoError(t, conn.Select(t.Context(), 0).Err())
		require.NoError(t, conn.Close())
	}
	require.NoError(t, lock.Unlock(t.Context()))
}

// A form describes the node for a server.
type form = func(s *servers.Server) any

// wantFormsToLock is wantLocks for nodes that are written in each of the forms.
func (q *quorum) wantFormsToLock(t *testing.T, db int, forms map[string]form) {
	t.Helper()
	for name, write := range forms {
		t.Run(name, func(t *testing.T) {
			var nodes []any
			for _, s := range q.servers {
				nodes = append(nodes, write(s))
			}
			q.wantLocks(t, nodes, db)
		})
	}
}

// Every form of a node leads to its server and database.
func TestConfig_NodeForms(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{Socket: true})
	q.wantFormsToLock(t, 0, map[string]form{
		"pair":    func(s *servers.Server) any { return []any{"localhost", s.Port} },
		"address": func(s *servers.Server) any { return s.Addr },
		"path":    func(s *servers.Server) any { return s.Socket },
		"Addr":    func(s *servers.Server) any { return redlock.Addr("127.0.0.1", s.Port) },
		"Client":  func(s *servers.Server) any { return redlock.Client(s.Client) },
	})
	q.wantFormsToLock(t, 3, map[string]form{
		"URI": func(s *servers.Server) any {
			return "redis://" + s.Addr + "/3?encoding=utf-8&minsize=1&maxsize=10&timeout=5&ssl=false&pool_size=3"
		},
		"unix URI": func(s *servers.Server) any { return "unix://" + s.Socket + "?db=3" },
		"mapping": func(s *servers.Server) any {
			return mapping{"host": "127.0.0.1", "port": s.Port, "db": 3, "encoding": "utf-8", "minsize": 1, "maxsize": 10,
				"timeout": 5, "ssl": false, "username": nil, "password": nil}
		},
		"mapping of a socket": func(s *servers.Server) any { return mapping{"socket": s.Socket, "db": 3} },
		"Node":                func(s *servers.Server) any { return redlock.Node{Host: "localhost", Port: s.Port, DB: 3} },
	})
	t.Run("IPv6", func(t *testing.T) {
		loopback.NeedIPv6(t)
		own(t, 3, servers.Options{Config: []string{"bind 127.0.0.1 ::1"}}).wantFormsToLock(t, 0, map[string]form{
			"pair":    func(s *servers.Server) any { return []any{"::1", s.Port} },
			"address": func(s *servers.Server) any { return fmt.Sprintf("[::1]:%d", s.Port) },
			"Addr":    func(s *servers.Server) any { return redlock.Addr("::1", s.Port) },
		})
	})
}

// Every form of a node passes on its user name and password. No log, error or formatted value shows
// the password.
func TestConfig_Credentials(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{Socket: true, Users: []string{"lock@er on >" + awkwardPassword + " ~* &* +@all"}})
	q.wantFormsToLock(t, 0, map[string]form{
		"URI": func(s *servers.Server) any { return "redis://lock%40er:" + escapedPassword + "@" + s.Addr },
		"query": func(s *servers.Server) any {
			return "redis://" + s.Addr + "?username=lock%40er&password=" + escapedPassword
		},
		"unix": func(s *servers.Server) any { return "unix://lock%40er:" + escapedPassword + "@" + s.Socket },
		"mapping": func(s *servers.Server) any {
			return mapping{"host": "127.0.0.1", "port": s.Port, "username": "lock@er", "password": awkwardPassword}
		},
		"Credentials": func(s *servers.Server) any {
			return redlock.Node{Host: "127.0.0.1", Port: s.Port,
				Credentials: func(context.Context) (string, string, error) { return "lock@er", awkwardPassword, nil }}
		},
	})

	const secret = "corr3ct-h0rse"
	log := new(syncLog)
	for i := range q.nodes {
		q.nodes[i].Username, q.nodes[i].Password = "lock@er", secret
	}
	cfg := redlock.Config{Nodes: q.nodes}
	logger := slog.New(slog.NewTextHandler(log, nil))
	m := q.open(t, cfg, redlock.WithLogger(logger))
	_, refused := m.TryLock(t.Context(), newResource(t))
	require.ErrorIs(t, refused, redlock.ErrNoQuorum)
	_, malformed := redlock.ParseNode("redis://h:1/" + secret + "@h")
	requirelock.ConfigError(t, malformed, "node.password")
	logger.Info("what there is", "node", q.nodes[0], "config", cfg, "manager", m, "error", refused)
	for _, value := range []any{q.nodes[0], &q.nodes[0], q.nodes, cfg, &cfg, m, refused, malformed} {
		text, err := json.Marshal(value)
		require.NoError(t, err)
		if all := fmt.Sprintf("%v %+v %#v %q %s %s", value, value, value, value, text, log); strings.Contains(all, secret) {
			t.Errorf("%T shows the password: %s", value, all)
		}
	}
}

// A list of nodes can mix all forms, and can come from Go, JSON, YAML or one string.
func TestConfig_NodeList(t *testing.T) {
	t.Parallel()
	q := own(t, 5, servers.Options{Socket: true})
	s := q.servers
	file := []any{[]any{"127.0.0.1", s[0].Port}, "redis://" + s[1].Addr, mapping{"host": "localhost", "port": s[2].Port},
		s[3].Addr, s[4].Socket}
	q.wantLocks(t, []any{redlock.Addr("127.0.0.1", s[0].Port), &redlock.Node{Socket: s[1].Socket}, s[2].Client, file[3],
		file[4]}, 0)
	for name, coding := range map[string]struct {
		write func(any) ([]byte, error)
		read  func([]byte, any) error
	}{"JSON": {json.Marshal, json.Unmarshal}, "YAML": {yaml.Marshal, yaml.Unmarshal}} {
		text, err := coding.write(mapping{"nodes": file})
		require.NoError(t, err)
		var cfg redlock.Config
		require.NoError(t, coding.read(text, &cfg))
		if len(cfg.Nodes) != 5 {
			t.Errorf("%s: got %v", name, cfg)
		}
		q.wantLocks(t, cfg.Nodes, 0)
	}
	q.wantLocks(t, fmt.Sprintf("redis://%s,%s redis://%s,unix://%s\n%s", s[0].Addr, s[1].Socket, s[2].Addr, s[3].Socket,
		s[4].Addr), 0)
	q.wantLocks(t, strings.Join([]string{s[0].Addr, s[1].Addr, s[2].Addr, s[3].Addr, s[4].Addr}, ","), 0)
}

// An invalid node is rejected with its position and field.
func TestConfig_InvalidNode(t *testing.T) {
	t.Parallel()
	ring := redis.NewRing(new(redis.RingOptions))
	defer ring.Close()
	for _, c := range []struct {
		nodes any
		field string
	}{
		{[]any{}, "nodes"},
		{[]any{"localhost", 6379}, "nodes[1]"}, // a pair stands inside a list
		{[]any{"redis://h", mapping{"host": "h", "colour": "red"}}, "nodes[1].colour"},
		{[]any{"redis://a", mapping{"host": "c", "port": "many"}}, "nodes[1].port"},
		{[]any{"redis://h/1?db=2"}, "nodes[0].db"},
		{[]any{"redis://:a@h?password=b"}, "nodes[0].password"},
		{[]any{"redis://h?db=1&db=1"}, "nodes[0].db"},
		{[]any{"redis://h?skip_verify=true"}, "nodes[0].ssl"}, // without TLS
		{[]any{"http://h"}, "nodes[0]"},
		{[]any{"redis://h1,h2"}, "nodes[0].master"},
	} {
		_, err := redlock.ParseNodes(c.nodes)
		requirelock.ConfigError(t, err, c.field)
	}
	_, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(ring)}})
	requirelock.ConfigError(t, err, "nodes[0]", "Ring")

	m, err := redlock.New(redlock.Config{}) // must not connect, because the port may be in use
	require.NoError(t, err)
	if got := fmt.Sprint(m); !strings.Contains(got, "{localhost:6379}") {
		t.Errorf("String = %s, want the default node", got)
	}
	closeManager(t, m)
}

// An invalid setting or argument is rejected with its name, and changes nothing.
func TestConfig_InvalidArgument(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	for field, cfg := range map[string]redlock.Config{
		"ttl":             {TTL: 2 * time.Millisecond}, // all of it is drift
		"node_timeout":    {NodeTimeout: -1},
		"retry_delay_min": {RetryDelayMin: time.Hour},
		"attempts":        {Attempts: -1},
		"drift_factor":    {DriftFactor: 1},
		"renew_interval":  {RenewInterval: 6 * time.Second}, // more than half of ten seconds
		"restart_guard":   {RestartGuard: -time.Minute},
	} {
		cfg.Nodes = q.nodes
		_, err := redlock.New(cfg)
		requirelock.ConfigError(t, err, field)
	}
	ctx, m, resource := t.Context(), q.manager(t, redlock.Config{}), newResource(t)
	lock := q.lock(t, m)
	until := lock.Until()
	for field, err := range map[string]error{
		"ttl": lock.Extend(ctx, -time.Second), "d": lock.ExtendBy(ctx, 0), "fn": m.Do(ctx, resource, nil),
		"lock": q.manager(t, redlock.Config{}).Unlock(ctx, lock),
	} {
		requirelock.ConfigError(t, err, field)
	}
	for field, opts := range map[string][]redlock.LockOption{
		"ttl":         {redlock.WithTTL(-1)},
		"attempts":    {redlock.WithAttempts(-1)},
		"auto_renew":  {redlock.WithNoExpiry(), redlock.WithAutoRenew()},
		"WithMaxHold": {redlock.WithNoExpiry(), redlock.WithMaxHold(time.Minute)},
	} {
		_, err := m.TryLock(ctx, resource, opts...)
		requirelock.ConfigError(t, err, field)
	}
	for _, name := range []string{"", strings.Repeat("r", 1025), "redlock:{fence}"} {
		_, err := m.TryLock(ctx, name)
		requirelock.ConfigError(t, err, "resource")
	}
	q.wantFree(t, resource)
	if !lock.Until().Equal(until) {
		t.Errorf("Until has changed from %v to %v", until, lock.Until())
	}
	requirelock.Held(t, lock)
}

// Credentials is called for each new connection, so a password can change while a lock is held.
func TestConfig_PasswordRotation(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{Users: []string{"locker on >first ~* &* +@all"}})
	passwords := make(chan string, 1)
	passwords <- "first"
	for i := range q.nodes {
		q.nodes[i].Credentials = func(context.Context) (string, string, error) {
			password := <-passwords
			passwords <- password
			return "locker", password, nil
		}
	}
	m := q.manager(t, redlock.Config{})
	lock := q.lock(t, m)
	<-passwords
	passwords <- "second"
	for i, s := range q.servers {
		require.NoError(t, s.Client.Do(t.Context(), "ACL", "SETUSER", "locker", "resetpass", ">second").Err())
		q.proxies[i].Reset()
	}
	require.Eventually(t, func() error { return lock.Extend(t.Context(), time.Hour) })
	require.Between(t, "Remaining", lock.Remaining(), longTTL, time.Hour)
	if err := lock.Unlock(t.Context()); err != nil && !errors.Is(err, redlock.ErrNoQuorum) {
		t.Error(err)
	}
	q.wantFree(t, lock.Resource())
}

// wantRefused requires that TryLock fails on nodes with a ConfigError for field that contains words.
func (q *quorum) wantRefused(t *testing.T, nodes any, field, words string) {
	t.Helper()
	parsed, err := redlock.ParseNodes(nodes)
	require.NoError(t, err)
	m, resource := q.open(t, redlock.Config{Nodes: parsed}), newResource(t)
	require.Eventually(t, func() error { // a first connection may take too long on a busy machine
		_, err := m.TryLock(t.Context(), resource)
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		return checkConfigError(err, field, words)
	})
	q.wantFree(t, resource)
}

// checkConfigError is requirelock.ConfigError for require.Eventually.
func checkConfigError(err error, field, phrase string) error {
	invalid, ok := errors.AsType[*redlock.ConfigError](err)
	if !ok || invalid.Field != field || !strings.Contains(invalid.Msg, phrase) {
		return fmt.Errorf("error = %v, want a *ConfigError for %s that contains %q", err, field, phrase)
	}
	return nil
}
