package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// quorum is what a test works with: servers, a proxy before each, and the nodes
// that the library is given.
type quorum struct {
	servers []*servers.Server
	proxies []*proxy.Proxy
	nodes   []redlock.Node // they lead to the proxies; a test may change them
}

func newQuorum(t testing.TB, running []*servers.Server) *quorum {
	t.Helper()
	q := &quorum{servers: slices.Clone(running)}
	for _, s := range running {
		p := proxy.Start(t, s.Addr)
		q.proxies, q.nodes = append(q.proxies, p), append(q.nodes, redlock.Addr("127.0.0.1", p.Port))
	}
	return q
}

// home is the kind of server that most tests run on: the one that REDLOCK_TEST_KIND
// names (redis-6.0, say), or the newest Redis that there is.
var home = sync.OnceValue(func() servers.Kind {
	for _, kind := range servers.All() {
		if kind.Name == os.Getenv("REDLOCK_TEST_KIND") {
			return kind
		}
	}
	if servers.Redis80.Missing() != "" && servers.Redis70.Missing() == "" {
		return servers.Redis70
	}
	return servers.Redis80
})

// pools are the servers that tests share: five of each kind.
var pools = func() map[string]*servers.Pool {
	m := map[string]*servers.Pool{}
	for _, kind := range servers.All() {
		m[kind.Name] = servers.NewPool(kind, 5)
	}
	return m
}()

func closePools() (err error) {
	for _, pool := range pools {
		err = errors.Join(err, pool.Close())
	}
	return err
}

// shared are n servers, five at most, that other tests use as well.
func shared(t testing.TB, n int) *quorum {
	t.Helper()
	return sharedOf(t, home(), n)
}

func sharedOf(t testing.TB, kind servers.Kind, n int) *quorum {
	t.Helper()
	servers.Need(t, kind)
	running, err := pools[kind.Name].Servers()
	must(t, err)
	return newQuorum(t, running[:n])
}

// own are n servers that no other test uses.
func own(t testing.TB, n int, options servers.Options) *quorum {
	t.Helper()
	return newQuorum(t, servers.StartN(t, home(), n, options))
}

// onEachKind runs a test on three servers of each kind that the library
// promises to work with.
func onEachKind(t *testing.T, test func(t *testing.T, q *quorum)) {
	t.Helper()
	for _, kind := range servers.All() {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			test(t, sharedOf(t, kind, 3))
		})
	}
}

// patience bounds every wait for something that happens soon. Node timeouts and
// TTLs are longer, so that a call which waits for these is seen.
const patience = 30 * time.Second

// open makes a manager of the quorum's nodes that has connected to none of
// them. When the test ends, what is broken is mended, and Close must leave
// nothing unconfirmed.
func (q *quorum) open(t testing.TB, cfg redlock.Config, opts ...redlock.Option) *redlock.Manager {
	t.Helper()
	if cfg.Nodes == nil {
		cfg.Nodes = q.nodes
	}
	cfg.NodeTimeout = cmp.Or(cfg.NodeTimeout, 2*patience)
	cfg.TTL = cmp.Or(cfg.TTL, 4*patience)
	m, err := redlock.New(cfg, opts...)
	must(t, err)
	t.Cleanup(func() {
		q.mend(t)
		mustClose(t, m)
	})
	return m
}

// mustClose closes m, which may take a while: some keys are confirmed late
// where a user has no right to CLIENT KILL.
func mustClose(t testing.TB, m *redlock.Manager) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := m.Close(ctx); err != nil {
		t.Errorf("closing the manager: %v", err)
	}
}

// manager is open, and returns when every node votes.
func (q *quorum) manager(t testing.TB, cfg redlock.Config) *redlock.Manager {
	t.Helper()
	var voting atomic.Int32
	m := q.open(t, cfg, redlock.WithHooks(redlock.Hooks{
		NodeUp: func(redlock.NodeEvent) { voting.Add(1) },
		NodeDown: func(e redlock.NodeEvent) {
			if e.Duration > 0 { // it has voted
				voting.Add(-1)
			}
		},
	}))
	nodes := cfg.Nodes
	if nodes == nil {
		nodes = q.nodes
	}
	eventually(t, func() error {
		err := m.Ping(t.Context())
		if n := int(voting.Load()); n < len(nodes) {
			err = errors.Join(err, fmt.Errorf("%d of %d nodes vote", n, len(nodes)))
		}
		return err
	})
	return m
}

// resources makes names unique over repeated runs of a test in one process.
var resources atomic.Int64

// resource is a name that no other test uses.
func (q *quorum) resource(t testing.TB) string {
	return fmt.Sprintf("%s#%d", t.Name(), resources.Add(1))
}

// lock takes a resource of its own, and returns when every node keeps it.
func (q *quorum) lock(t testing.TB, m *redlock.Manager, opts ...redlock.LockOption) *redlock.Lock {
	t.Helper()
	lock, err := m.TryLock(t.Context(), q.resource(t), opts...)
	must(t, err)
	q.wantEverywhere(t, lock.Resource(), lock.Token())
	return lock
}

// put writes value at key on the nodes, as another client would. What is left
// of it goes with the test.
func (q *quorum) put(t testing.TB, key, value string, ttl time.Duration, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		must(t, q.servers[i].Client.Set(t.Context(), key, value, ttl).Err())
		t.Cleanup(func() { q.servers[i].Client.Del(context.Background(), key) })
	}
}

// drop deletes key on the nodes, behind the library's back.
func (q *quorum) drop(t testing.TB, key string, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		must(t, q.servers[i].Client.Del(t.Context(), key).Err())
	}
}

// want fails unless the servers soon keep these values at key, in order; empty
// is no key.
func (q *quorum) want(t testing.TB, key string, values ...string) {
	t.Helper()
	eventually(t, func() error {
		kept := make([]string, len(q.servers))
		for i, s := range q.servers {
			value, err := s.Client.Get(t.Context(), key).Result()
			if err != nil && !errors.Is(err, redis.Nil) {
				return fmt.Errorf("looking at %q on %s: %w", key, s.Addr, err)
			}
			kept[i] = value
		}
		if !slices.Equal(kept, values) {
			return fmt.Errorf("the servers keep %q at %q, want %q", kept, key, values)
		}
		return nil
	})
}

func (q *quorum) wantEverywhere(t testing.TB, key, value string) {
	t.Helper()
	q.want(t, key, slices.Repeat([]string{value}, len(q.servers))...)
}

func (q *quorum) wantFree(t testing.TB, key string) {
	t.Helper()
	q.wantEverywhere(t, key, "")
}

// cut ends the connections of the nodes, which refuse new ones until mend.
func (q *quorum) cut(nodes ...int) {
	for _, i := range nodes {
		q.proxies[i].Down()
	}
}

// hold keeps messages on their way until mend: commands whose name begins so,
// or the replies to them, and all that is behind them on their connection. The
// channel is closed when each of the nodes has one held.
func (q *quorum) hold(way proxy.Direction, name string, nodes ...int) <-chan struct{} {
	var missing atomic.Int32
	missing.Store(int32(len(nodes)))
	all := make(chan struct{})
	for _, i := range nodes {
		held := false // a proxy asks its rule about one message at a time
		q.proxies[i].Handle(func(m proxy.Message) proxy.Action {
			if m.Direction != way || !strings.HasPrefix(m.Name, name) {
				return proxy.Pass
			}
			if !held && missing.Add(-1) == 0 {
				close(all)
			}
			held = true
			return proxy.Hold
		})
	}
	return all
}

// mend lets everything pass again, what was held first.
func (q *quorum) mend(t testing.TB) {
	t.Helper()
	for _, p := range q.proxies {
		p.Handle(nil)
		p.Delay(proxy.ToServer, 0)
		p.Delay(proxy.ToClient, 0)
		p.Release()
		p.Up(t)
	}
}
