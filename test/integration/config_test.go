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

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// mapping is a node as a file has it.
type mapping = map[string]any

// awkward is a password with everything in it that means something in a URI,
// and escaped what it is there.
const awkward = "p@s:s/w?r&d=1,2%41#+;"

var escaped = url.QueryEscape(awkward)

// wantLocks fails unless a lock through these nodes, as ParseNodes takes them,
// is on every server, in its database db.
func (q *quorum) wantLocks(t *testing.T, nodes any, db int) {
	t.Helper()
	parsed, err := redlock.ParseNodes(nodes)
	must(t, err)
	lock, err := q.manager(t, redlock.Config{Nodes: parsed}).TryLock(t.Context(), q.resource(t))
	must(t, err)
	for _, s := range q.servers {
		conn := s.Client.Conn()
		must(t, conn.Select(t.Context(), db).Err())
		eventually(t, func() error {
			if value := conn.Get(t.Context(), lock.Resource()).Val(); value != lock.Token() {
				return fmt.Errorf("%s keeps %q in its database %d", s.Addr, value, db)
			}
			return nil
		})
		must(t, conn.Select(t.Context(), 0).Err())
		must(t, conn.Close())
	}
	must(t, lock.Unlock(t.Context()))
}

// form writes the node on a server.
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

func TestANodeCanBeWrittenInEveryForm(t *testing.T) {
	shows(t, "C1", "C2", "C3", "C4", "C5", "Configuration")
	q := own(t, 3, servers.Options{Socket: true, Config: []string{"bind 127.0.0.1 ::1"}})
	q.wantFormsToLock(t, 0, map[string]form{
		"pair":         func(s *servers.Server) any { return []any{"localhost", s.Port} },
		"IPv6 pair":    func(s *servers.Server) any { return []any{"::1", s.Port} },
		"address":      func(s *servers.Server) any { return s.Addr },
		"IPv6 address": func(s *servers.Server) any { return fmt.Sprintf("[::1]:%d", s.Port) },
		"path":         func(s *servers.Server) any { return s.Socket },
		"Addr":         func(s *servers.Server) any { return redlock.Addr("::1", s.Port) },
		"Client":       func(s *servers.Server) any { return redlock.Client(s.Client) },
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
}

func TestAUserAndAPasswordAreSentInEveryFormAndNeverShown(t *testing.T) {
	shows(t, "C2", "C3", "C10", "E2")
	q := own(t, 3, servers.Options{Socket: true, Users: []string{"lock@er on >" + awkward + " ~* &* +@all"}})
	q.wantFormsToLock(t, 0, map[string]form{
		"URI":   func(s *servers.Server) any { return "redis://lock%40er:" + escaped + "@" + s.Addr },
		"query": func(s *servers.Server) any { return "redis://" + s.Addr + "?username=lock%40er&password=" + escaped },
		"unix":  func(s *servers.Server) any { return "unix://lock%40er:" + escaped + "@" + s.Socket },
		"mapping": func(s *servers.Server) any {
			return mapping{"host": "127.0.0.1", "port": s.Port, "username": "lock@er", "password": awkward}
		},
		"Credentials": func(s *servers.Server) any {
			return redlock.Node{Host: "127.0.0.1", Port: s.Port,
				Credentials: func(context.Context) (string, string, error) { return "lock@er", awkward, nil }}
		},
	})

	const secret = "corr3ct-h0rse"
	log := new(notes)
	for i := range q.nodes {
		q.nodes[i].Username, q.nodes[i].Password = "lock@er", secret
	}
	cfg := redlock.Config{Nodes: q.nodes}
	logger := slog.New(slog.NewTextHandler(log, nil))
	m := q.open(t, cfg, redlock.WithLogger(logger))
	_, refused := m.TryLock(t.Context(), q.resource(t))
	wantErr(t, refused, redlock.ErrNoQuorum)
	_, malformed := redlock.ParseNode("redis://h:1/" + secret + "@h")
	wantBad(t, malformed, "node.password", "")
	logger.Info("what there is", "node", q.nodes[0], "config", cfg, "manager", m, "error", refused)
	for _, value := range []any{q.nodes[0], &q.nodes[0], q.nodes, cfg, &cfg, m, refused, malformed} {
		text, err := json.Marshal(value)
		must(t, err)
		if all := fmt.Sprintf("%v %+v %#v %q %s %s", value, value, value, value, text, log); strings.Contains(all, secret) {
			t.Errorf("%T shows the password: %s", value, all)
		}
	}
}

func TestAListOfNodesCanMixAllFormsAndComeFromEverywhere(t *testing.T) {
	shows(t, "C5", "C7", "Configuration")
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
		must(t, err)
		var cfg redlock.Config
		must(t, coding.read(text, &cfg))
		if len(cfg.Nodes) != 5 {
			t.Errorf("%s: got %v", name, cfg)
		}
		q.wantLocks(t, cfg.Nodes, 0)
	}
	q.wantLocks(t, fmt.Sprintf("redis://%s,%s redis://%s,unix://%s\n%s", s[0].Addr, s[1].Socket, s[2].Addr, s[3].Socket,
		s[4].Addr), 0)
	q.wantLocks(t, strings.Join([]string{s[0].Addr, s[1].Addr, s[2].Addr, s[3].Addr, s[4].Addr}, ","), 0)
}

func TestANodeThatCannotBeOneIsRefusedByItsPlace(t *testing.T) {
	shows(t, "C2", "C3", "C4", "C5", "C6", "C8", "E4", "Configuration")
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
		wantBad(t, err, c.field, "")
	}
	_, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(ring)}})
	wantBad(t, err, "nodes[0]", "Ring")

	m, err := redlock.New(redlock.Config{}) // it is not connected to: the port may be somebody's
	must(t, err)
	if got := fmt.Sprint(m); !strings.Contains(got, "{localhost:6379}") {
		t.Errorf("without nodes it is %s", got)
	}
	mustClose(t, m)
}

func TestABadSettingOrArgumentIsNamedAndChangesNothing(t *testing.T) {
	shows(t, "E4", "L9", "H3", "Numbers", "Do")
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
		wantBad(t, err, field, "")
	}
	ctx, m, resource := t.Context(), q.manager(t, redlock.Config{}), q.resource(t)
	lock := q.lock(t, m)
	until := lock.Until()
	for field, err := range map[string]error{
		"ttl": lock.Extend(ctx, -time.Second), "d": lock.ExtendBy(ctx, 0), "fn": m.Do(ctx, resource, nil),
		"lock": q.manager(t, redlock.Config{}).Unlock(ctx, lock),
	} {
		wantBad(t, err, field, "")
	}
	for field, opts := range map[string][]redlock.LockOption{
		"ttl":         {redlock.WithTTL(-1)},
		"attempts":    {redlock.WithAttempts(-1)},
		"auto_renew":  {redlock.WithNoExpiry(), redlock.WithAutoRenew()},
		"WithMaxHold": {redlock.WithNoExpiry(), redlock.WithMaxHold(time.Minute)},
	} {
		_, err := m.TryLock(ctx, resource, opts...)
		wantBad(t, err, field, "")
	}
	for _, name := range []string{"", strings.Repeat("r", 1025), "redlock:{fence}"} {
		_, err := m.TryLock(ctx, name)
		wantBad(t, err, "resource", "")
	}
	q.wantFree(t, resource)
	if !lock.Until().Equal(until) {
		t.Errorf("its end has moved from %v to %v", until, lock.Until())
	}
	wantHeld(t, lock)
}

func TestConstructingConnectsToNothingAndPingFailsEarly(t *testing.T) {
	shows(t, "C9")
	q := shared(t, 3)
	q.cut(0, 1)
	m := q.open(t, redlock.Config{})
	if commands := q.proxies[2].Commands(); len(commands) > 0 {
		t.Errorf("before its first use it has sent %q", commands)
	}
	err := m.Ping(t.Context())
	wantErr(t, err, redlock.ErrNoQuorum)
	wantBlamed(t, err, q, 0, 1)
	q.mend(t)
	eventually(t, func() error { return m.Ping(t.Context()) })
}

func TestAPasswordCanBeChangedWhileLocksAreTaken(t *testing.T) {
	shows(t, "C2")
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
		must(t, s.Client.Do(t.Context(), "ACL", "SETUSER", "locker", "resetpass", ">second").Err())
		q.proxies[i].Reset()
	}
	eventually(t, func() error { return lock.Extend(t.Context(), time.Hour) })
	if err := lock.Unlock(t.Context()); err != nil && !errors.Is(err, redlock.ErrNoQuorum) {
		t.Error(err)
	}
	q.wantFree(t, lock.Resource())
}
