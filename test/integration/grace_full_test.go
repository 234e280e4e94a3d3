//go:build full

package integration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A site is the servers of a test of the grace period.
type site struct {
	t         *testing.T
	byClient  bool
	guard     time.Duration
	servers   []*servers.Server // plain ones, or nil
	endpoint  *proxy.Relay      // if set, it leads to one of them, which is the only node
	sentinels *servers.Sentinels
	renewed   *redlock.Lock
}

// manager returns a connected manager with the default settings, apart from the guard.
func (s *site) manager() *redlock.Manager {
	var nodes []redlock.Node
	for _, address := range s.addresses() {
		node := parse(s.t, "redis://"+address)
		if s.byClient {
			node = borrow(s.t, redis.NewClient(&redis.Options{Addr: address}))
		}
		nodes = append(nodes, node)
	}
	switch {
	case s.sentinels != nil && s.byClient:
		options := &redis.FailoverOptions{MasterName: "leader", SentinelAddrs: s.sentinels.Addrs()}
		nodes = append(nodes, borrow(s.t, redis.NewFailoverClient(options)))
	case s.sentinels != nil:
		nodes = append(nodes, parse(s.t, "redis+sentinel://"+strings.Join(s.sentinels.Addrs(), ",")+"/leader"))
	}
	m := openConfig(s.t, redlock.Config{Nodes: nodes, TTL: s.guard, RestartGuard: s.guard})
	require.Eventually(s.t, func() error { return m.Ping(s.t.Context()) })
	return m
}

// addresses returns those of the plain nodes.
func (s *site) addresses() (all []string) {
	if s.endpoint != nil {
		return []string{s.endpoint.Addr}
	}
	for _, server := range s.servers {
		all = append(all, server.Addr)
	}
	return all
}

// stopReplication makes the replicas of the Sentinels' master miss all further writes.
func (s *site) stopReplication() {
	master := s.group().Master(s.t).Client
	require.NoError(s.t, master.ACLSetUser(s.t.Context(), "default", "-psync", "-sync").Err())
	require.NoError(s.t, master.ClientKillByFilter(s.t.Context(), "TYPE", "replica").Err())
}

func (s *site) group() *servers.Group { return s.sentinels.Groups[0] }

// restartAll restarts the plain servers, with a pause between two of them.
func (s *site) restartAll(pause func(*servers.Server)) {
	for i, server := range s.servers {
		server.Restart(s.t)
		if i < len(s.servers)-1 {
			pause(server)
		}
	}
}

// A contest has the locks that holders have acquired, which rivals try to acquire too.
type contest struct {
	mu    sync.Mutex
	locks []*redlock.Lock // guarded by mu
	taken atomic.Int64    // by a rival, after their loss
}

func (c *contest) add(lock *redlock.Lock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.locks = append(c.locks, lock)
}

func (c *contest) all() []*redlock.Lock {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.locks)
}

// challenge tries each lock once, a millisecond apart, and fails if it gets one that is valid.
func (c *contest) challenge(ctx context.Context, rival *redlock.Manager) error {
	for _, held := range slices.Backward(c.all()) {
		lock, err := rival.TryLock(ctx, held.Resource())
		if err == nil && held.Valid() && lock.Valid() {
			return fmt.Errorf("%q has two holders", held.Resource())
		}
		if err == nil {
			c.taken.Add(1)
			_ = lock.Unlock(ctx)
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

// repeat calls f with a pause until ctx is done, or f fails.
func repeat(ctx context.Context, pause time.Duration, f func() error) func() error {
	return func() error {
		for ; ctx.Err() == nil; time.Sleep(pause) {
			if err := f(); err != nil {
				return err
			}
		}
		return nil
	}
}

// A graceEvent is a restart or a failover.
type graceEvent struct {
	nodes       int  // 0 for a master behind Sentinel
	oneEndpoint bool // the first of those servers is the only node, behind an address that can move
	moreRivals  int  // that try every millisecond
	options     servers.Options
	prepare     func(*site) // before the locks are acquired
	happen      func(*site)

	loses    bool // all locks from before it
	keeps    bool // the renewed ones among those
	promotes bool // an old server, which a new manager cannot know
}

var graceEvents = map[string]graceEvent{
	"empty": {nodes: 1, loses: true, happen: func(s *site) { s.servers[0].Restart(s.t) }},
	"old snapshot": {
		nodes: 1, loses: true,
		prepare: func(s *site) { require.NoError(s.t, s.servers[0].Client.Save(s.t.Context()).Err()) },
		happen:  func(s *site) { s.servers[0].Restart(s.t) },
	},
	"with its data": {
		nodes: 1, keeps: true, options: servers.Options{Durable: true}, happen: func(s *site) { s.servers[0].Restart(s.t) },
	},
	"three together": {nodes: 3, loses: true, happen: func(s *site) {
		for _, server := range s.servers {
			server.Kill(s.t)
		}
		s.restartAll(func(*servers.Server) {})
	}},
	"three a second apart": {nodes: 3, happen: func(s *site) {
		s.restartAll(func(*servers.Server) { time.Sleep(time.Second) })
	}},
	"rolling": {nodes: 3, keeps: true, happen: func(s *site) {
		s.restartAll(func(restarted *servers.Server) {
			require.Eventually(s.t, func() error {
				if token := restarted.Client.Get(s.t.Context(), "renewed").Val(); token != s.renewed.Token() {
					return fmt.Errorf("the key is %q, and not repaired", token) // a rival's is there only briefly
				}
				return nil
			})
		})
	}},
	"Sentinel's master": {loses: true, happen: func(s *site) { s.group().Master(s.t).Restart(s.t) }},
	"SENTINEL FAILOVER": {keeps: true, promotes: true, happen: func(s *site) { s.group().Failover(s.t) }},
	"forced to a lagging replica": {
		loses: true, promotes: true, moreRivals: 3,
		prepare: func(s *site) {
			s.stopReplication()
			for _, server := range s.group().Servers { // the handshake loads the scripts on a replica too
				_ = open(s.t, parse(s.t, server.URI())).Ping(s.t.Context())
			}
		},
		happen: func(s *site) { s.group().Failover(s.t) },
	},
	"moved endpoint": {nodes: 2, oneEndpoint: true, loses: true, promotes: true, happen: func(s *site) {
		old, next := s.servers[0], s.servers[1]
		require.NoError(s.t, old.Client.Do(s.t.Context(), "REPLICAOF", "127.0.0.1", next.Port).Err())
		s.endpoint.LeadTo(next.Addr)
	}},
	"lagging replica": {
		loses: true, promotes: true,
		prepare: (*site).stopReplication,
		happen: func(s *site) {
			master := s.group().Master(s.t)
			master.Kill(s.t)
			s.group().AwaitFailover(s.t, master)
		},
	},
}

// With the default settings, neither a restart nor a failover gives a second holder, and renewed locks survive those
// that lose nothing. A pause of the machine could cut off the holders, so the test runs alone.
func TestGrace_Events(t *testing.T) {
	for _, byClient := range []bool{false, true} {
		t.Run(fmt.Sprint("client=", byClient), func(t *testing.T) {
			for name, event := range graceEvents {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					s := &site{t: t, byClient: byClient}
					if event.nodes > 0 {
						s.servers = servers.StartN(t, servers.Default, event.nodes, event.options)
					} else {
						s.sentinels = servers.StartSentinels(t, servers.Default, servers.SentinelOptions{})
					}
					if event.oneEndpoint {
						s.endpoint = proxy.StartRelay(t, s.servers[0].Addr, 0)
					}
					event.run(s)
				})
			}
		})
	}
}

func (e graceEvent) run(s *site) {
	t, long := s.t, redlock.WithTTL(time.Minute) // so that no lock ends merely because a failover is slow
	quietHolder, busyHolder, loader := s.manager(), s.manager(), s.manager()
	idleRival, busyRival := s.manager(), s.manager()
	require.Eventually(t, func() error { return cycle(t.Context(), busyHolder, "the first grace period") })
	if e.prepare != nil {
		e.prepare(s)
	}
	var c contest
	s.renewed = acquireRetrying(t, quietHolder, "renewed", long, redlock.WithAutoRenew())
	c.add(s.renewed)
	c.add(acquireRetrying(t, quietHolder, "plain", long))
	c.add(acquireRetrying(t, quietHolder, "reader", long, redlock.WithShared()))
	c.add(acquireRetrying(t, quietHolder, "permit", long, redlock.WithPermits(1)))
	before := c.all()

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var others errgroup.Group
	others.Go(repeat(ctx, 0, func() error { return c.challenge(ctx, busyRival) }))
	for range e.moreRivals {
		rival := s.manager()
		others.Go(repeat(ctx, 0, func() error { return c.challenge(ctx, rival) }))
	}
	others.Go(repeat(ctx, 10*time.Millisecond, func() error {
		_ = loader.Ping(ctx) // it loads the scripts on a new server, whose NOSCRIPT would give it away
		return nil
	}))
	others.Go(repeat(ctx, 50*time.Millisecond, func() error {
		if lock, err := busyHolder.TryLock(ctx, newResource(t), long); err == nil {
			c.add(lock)
		}
		return nil
	}))
	e.happen(s)

	rivals := []*redlock.Manager{idleRival}
	if !e.promotes {
		rivals = append(rivals, s.manager())
	}
	var late errgroup.Group
	for _, rival := range rivals {
		late.Go(func() error { return c.challenge(ctx, rival) })
	}
	errs := []error{late.Wait()}
	for _, rival := range append(rivals, busyRival) { // again, when its grace period has certainly ended
		require.Eventually(t, func() error { return cycle(ctx, rival, newResource(t)) })
		errs = append(errs, c.challenge(ctx, rival))
	}
	stop()
	require.NoError(t, errors.Join(append(errs, others.Wait())...))

	if e.keeps {
		requirelock.Held(t, s.renewed)
	}
	if e.loses {
		for _, lock := range before {
			requirelock.Ended(t, lock, redlock.ErrLost)
		}
		require.Between(t, "locks that the rivals have taken", c.taken.Load(), int64(len(before)), 1<<62)
	}
}

// A backup changes master_replid, but not the server. It fails no call, leaves no key and begins no grace period.
func TestGrace_Backup(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  redlock.Config
		opts []redlock.LockOption
	}{
		"defaults":    {},
		"no expiry":   {opts: []redlock.LockOption{redlock.WithNoExpiry()}},
		"NodeTimeout": {cfg: redlock.Config{NodeTimeout: require.Deadline}},
	} {
		for _, byClient := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", client=", byClient), func(t *testing.T) {
				t.Parallel()
				s := servers.Start(t, servers.Default, servers.Options{Config: []string{"repl-diskless-sync-delay 0"}})
				cfg := c.cfg
				cfg.Nodes = []redlock.Node{parse(t, s.URI())}
				if byClient {
					cfg.Nodes[0] = borrow(t, redis.NewClient(&redis.Options{Addr: s.Addr}))
				}
				var log strings.Builder
				m := openConfig(t, cfg, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				held := acquire(t, m, "held", redlock.WithTTL(time.Hour))
				ctx, stop := context.WithCancel(t.Context())
				var load errgroup.Group
				for i := range 4 {
					load.Go(repeat(ctx, time.Millisecond, func() error { return cycle(t.Context(), m, fmt.Sprint(i), c.opts...) }))
				}
				info := func(field string) string { return s.Client.InfoMap(ctx).Item("Replication", field) }
				before := info("master_replid")
				servers.Default.RunCLI(t, nil, []string{"-p", fmt.Sprint(s.Port), "--rdb", "/dev/null"})
				require.Equal(t, "master_replid has changed", info("master_replid") != before, true)
				time.Sleep(2 * time.Second) // for two heartbeats
				stop()
				require.NoError(t, load.Wait())
				require.NoError(t, held.Unlock(t.Context()))
				require.Equal(t, "keys", s.Client.DBSize(t.Context()).Val(), 0)
				closeManager(t, m)
				require.Equal(t, "the log", log.String(), "")
			})
		}
	}
}

// After a restart, each of 100,000 locks is repaired or ends. The log has the time that this takes.
func TestGrace_ManyLocks(t *testing.T) {
	const count = 100_000
	for _, nodes := range []int{1, 3} {
		for _, byClient := range []bool{false, true} {
			t.Run(fmt.Sprint(nodes, " nodes, client=", byClient), func(t *testing.T) {
				s := &site{t: t, byClient: byClient, servers: servers.StartN(t, servers.Default, nodes, servers.Options{})}
				m := s.manager()
				require.NoError(t, m.Admit(t.Context()))
				var callers errgroup.Group
				var next atomic.Int64
				for range 256 {
					callers.Go(func() (err error) {
						for i := next.Add(1); i <= count && err == nil; i = next.Add(1) {
							_, err = m.Lock(t.Context(), fmt.Sprint(i), redlock.WithTTL(time.Hour))
						}
						return err
					})
				}
				require.NoError(t, callers.Wait())

				s.servers[0].Restart(t)
				start := time.Now()
				require.Eventually(t, func() error {
					time.Sleep(100 * time.Millisecond) // Held is not cheap
					if keys, held := s.servers[0].Client.DBSize(t.Context()).Val(), len(m.Held()); int(keys) != held {
						return fmt.Errorf("%d locks have %d keys", held, keys)
					}
					return nil
				})
				t.Log("settled after", time.Since(start))
				require.Equal(t, "locks", len(m.Held()), map[int]int{1: 0, 3: count}[nodes])
			})
		}
	}
}
