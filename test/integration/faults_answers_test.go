package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// grievance is why a server that is up and connected answers with errors, from
// begin until what begin returns is called.
type grievance struct {
	begin func(t *testing.T, s *servers.Server) (end func())
	words string // what the error says of it, as a regular expression
}

var grievances = map[string]grievance{
	"OOM":        {commands("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"), "OOM"},
	"NOREPLICAS": {commands("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"), "NOREPLICAS"},
	"READONLY":   {commands("REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE"), "READONLY|replica"},
	"MASTERDOWN": {commands("CONFIG SET replica-read-only no|CONFIG SET replica-serve-stale-data no|REPLICAOF 127.0.0.1 1",
		"REPLICAOF NO ONE"), "MASTERDOWN|replica"},
	"NOPERM for a command":   {commands("ACL SETUSER voter -set", "ACL SETUSER voter +set"), "NOPERM"},
	"NOPERM for a key":       {commands("ACL SETUSER voter resetkeys", "ACL SETUSER voter ~*"), "NOPERM"},
	"NOPERM inside a script": {commands("ACL SETUSER voter -get", "ACL SETUSER voter +get"), "nodes.*script"},
	"BUSY":                   {beBusy, "BUSY"},
	"LOADING":                {loadSlowly, "LOADING"},
	"MISCONF":                {failToSave, "MISCONF"},
	"max clients": {commands("CONFIG SET maxclients 1|CLIENT KILL TYPE normal SKIPME yes", "CONFIG SET maxclients 1000"),
		"max number of clients|closed the connection"}, // the one that it had, or has asked for since
	"NOPERM for scripts": {commands("ACL SETUSER voter -evalsha -eval", "ACL SETUSER voter +evalsha +eval"), "evalsha"},
}

// One of three servers that answer with errors costs its vote; with two there
// is no quorum, and the error says of each node why.
func TestAServerThatAnswersWithErrorsCostsItsVoteAndSaysWhy(t *testing.T) {
	shows(t, "E1", "E2", "LOADING", "READONLY", "MASTERDOWN", "OOM", "NOPERM", "MISCONF", "BUSY", "NOREPLICAS",
		"max clients", "Votes")
	for name, g := range grievances {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := own(t, 3, servers.Options{Users: []string{"voter on >secret ~* &* +@all"}, Config: []string{
				"lua-time-limit 50", "save 3600 1000000",
				"enable-debug-command yes", "rdbcompression no", "loading-process-events-interval-bytes 1024",
			}})
			for i := range q.nodes {
				q.nodes[i].Username, q.nodes[i].Password = "voter", "secret"
			}
			m := q.manager(t, redlock.Config{})
			suffer := func(node int) (end func()) {
				end = sync.OnceFunc(g.begin(t, q.servers[node]))
				t.Cleanup(end) // before the manager closes, which waits for the keys
				return end
			}
			var resource string
			tryAndUnlock := func() error {
				resource = q.resource(t) // a new one: the key of the last may still be there
				lock, err := m.TryLock(t.Context(), resource)
				if err != nil {
					return err
				}
				return lock.Unlock(t.Context())
			}
			endOne := suffer(0)
			must(t, tryAndUnlock())
			endOther := suffer(1)
			err := tryAndUnlock()
			wantErr(t, err, redlock.ErrNoQuorum)
			wantNot(t, err, redlock.ErrTaken)
			wantBlamed(t, err, q, 0, 1)
			if !regexp.MustCompile("(?s)(" + g.words + ").*(" + g.words + ")").MatchString(fmt.Sprint(err)) {
				t.Errorf("%v does not say %s of both", err, g.words)
			}
			endOne()
			endOther()
			q.wantVotes(t, m, 0, 1)
			q.wantFree(t, resource)
		})
	}
}

// A server whose memory is full grants no new lock, but still extends and releases those that it has.
func TestExtend_FullMemory(t *testing.T) {
	t.Parallel()
	q := own(t, 1, servers.Options{})
	lock, err := q.manager(t, redlock.Config{}).TryLock(t.Context(), q.resource(t), redlock.WithTTL(time.Minute))
	must(t, err)
	defer grievances["OOM"].begin(t, q.servers[0])()
	for _, ttl := range []time.Duration{time.Hour, time.Minute} {
		must(t, lock.Extend(t.Context(), ttl))
		if left := q.servers[0].Client.PTTL(t.Context(), lock.Resource()).Val(); left <= time.Minute {
			t.Errorf("after Extend(%v): PTTL = %v, want about an hour", ttl, left)
		}
	}
	must(t, lock.Unlock(t.Context()))
}

// commands is a grievance that commands make, separated by |, and one takes
// away.
func commands(begin, end string) func(t *testing.T, s *servers.Server) func() {
	return func(t *testing.T, s *servers.Server) func() {
		send := func(command string) {
			var words []any
			for _, word := range strings.Fields(command) {
				words = append(words, word)
			}
			if err := s.Client.Do(context.Background(), words...).Err(); err != nil {
				t.Errorf("%s: %v", command, err)
			}
		}
		for command := range strings.SplitSeq(begin, "|") {
			send(command)
		}
		return func() { send(end) }
	}
}

// occupy gives s something to do, and returns when it answers everybody with an
// error.
func occupy(t *testing.T, s *servers.Server, code string, command ...any) (done <-chan error) {
	t.Helper()
	client := s.Client.WithTimeout(time.Minute)
	done = async(func() error { return client.Do(context.Background(), command...).Err() })
	eventually(t, func() error {
		if err := s.Client.Get(t.Context(), "any").Err(); err == nil || !strings.HasPrefix(err.Error(), code) {
			return fmt.Errorf("the server is not %s: %w", code, err)
		}
		return nil
	})
	return done
}

func beBusy(t *testing.T, s *servers.Server) func() {
	done := occupy(t, s, "BUSY", "EVAL", "while true do end", 0)
	return func() {
		_ = s.Client.Do(context.Background(), "SCRIPT", "KILL").Err()
		<-done
	}
}

func loadSlowly(t *testing.T, s *servers.Server) func() {
	ctx := context.Background()
	for i := range 200 {
		must(t, s.Client.Set(ctx, fmt.Sprint("filling:", i), strings.Repeat("x", 2048), 0).Err())
	}
	must(t, s.Client.ConfigSet(ctx, "key-load-delay", "50000").Err())
	done := occupy(t, s, "LOADING", "DEBUG", "RELOAD")
	return func() {
		if err := errors.Join(s.Client.ConfigSet(ctx, "key-load-delay", "0").Err(), <-done); err != nil {
			t.Errorf("loading: %v", err)
		}
	}
}

// failToSave puts a directory where the server is to write its data.
func failToSave(t *testing.T, s *servers.Server) func() {
	dir, err := s.Client.ConfigGet(t.Context(), "dir").Result()
	must(t, err)
	dump := filepath.Join(dir["dir"], "dump.rdb")
	must(t, os.MkdirAll(filepath.Join(dump, "obstacle"), 0o700))
	save := func(outcome string) {
		eventually(t, func() error {
			_ = s.Client.BgSave(context.Background()).Err() // it may be at it
			info, err := s.Client.Info(context.Background(), "persistence").Result()
			if err == nil && !strings.Contains(info, "rdb_last_bgsave_status:"+outcome) {
				err = errors.New("saving has not come out " + outcome)
			}
			return err
		})
	}
	save("err")
	return func() {
		_ = os.RemoveAll(dump)
		save("ok")
	}
}

func TestAServerThatMustNotOrCannotVoteIsNamedWithTheSettingThatIsWrong(t *testing.T) {
	shows(t, "E2", "NOAUTH", "WRONGPASS", "cluster node", "writable replica", "renamed EVAL",
		"two nodes that are one server", "Votes")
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
		{servers.Options{Config: []string{"replicaof 127.0.0.1 1", "replica-read-only no"}}, func(*redlock.Node) {},
			"nodes[0]", "is a replica"},
	} {
		q := shared(t, 3)
		q.nodes[0] = redlock.Addr("127.0.0.1", servers.Start(t, home(), c.options).Port)
		c.change(&q.nodes[0])
		wrong = append(wrong, q.nodes[0])
		m := q.open(t, redlock.Config{})
		eventually(t, func() error { return checkBad(m.Ping(t.Context()), c.field, c.words) })
		lock, err := m.TryLock(t.Context(), q.resource(t)) // the others are a majority
		must(t, err)
		must(t, lock.Unlock(t.Context()))
	}
	m := new(quorum).open(t, redlock.Config{Nodes: wrong})
	eventually(t, func() error { // which of them have decided the vote differs
		_, err := m.TryLock(t.Context(), "any")
		wantErr(t, err, redlock.ErrNoQuorum)
		return checkBad(err, "nodes[0].password", "NOAUTH")
	})

	q := shared(t, 3)
	q.nodes[1] = redlock.Addr("localhost", q.nodes[0].Port)
	m = q.open(t, redlock.Config{})
	eventually(t, func() error {
		if err := m.Ping(t.Context()); err == nil || !strings.Contains(err.Error(), "one server") {
			return fmt.Errorf("two nodes that are one server are said to be %w", err)
		}
		return nil
	})

	renamed := own(t, 3, servers.Options{Config: []string{`rename-command EVAL ""`, `rename-command EVALSHA ""`}})
	m = renamed.open(t, redlock.Config{TTL: 3 * time.Second}) // what cannot be deleted lapses
	lock, err := m.TryLock(t.Context(), renamed.resource(t))
	if err == nil {
		err = lock.Unlock(t.Context())
	}
	wantErr(t, err, redlock.ErrNoQuorum)
	if !strings.Contains(fmt.Sprint(err), "unknown command") {
		t.Errorf("got %v", err)
	}
}
