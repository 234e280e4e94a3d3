package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// pipelineHook intercepts pipelines only. Lock commands are sent in
// pipelines, so hooks need not implement ProcessHook.
type pipelineHook func(cmds []redis.Cmder, next func() error) error

func (pipelineHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (pipelineHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h pipelineHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h(cmds, func() error { return next(ctx, cmds) })
	}
}

// beforeEach returns a hook that calls f with each command before it is sent.
func beforeEach(f func(redis.Cmder)) pipelineHook {
	return func(cmds []redis.Cmder, next func() error) error {
		for _, cmd := range cmds {
			f(cmd)
		}
		return next()
	}
}

// streamedPassword is a StreamingCredentialsProvider whose password never changes.
type streamedPassword string

func (p streamedPassword) Subscribe(auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return auth.NewBasicCredentials("default", string(p)), func() error { return nil }, nil
}

// clientKind is a kind of client that users pass to redlock.Client.
type clientKind struct{ streaming, embedded, opaque bool }

var clientKinds = map[string]clientKind{
	"plain":              {},
	"embedded":           {embedded: true},
	"opaque":             {opaque: true},
	"streaming":          {streaming: true},
	"streaming embedded": {streaming: true, embedded: true},
}

// manager protects the nodes with a password and returns a manager on clients of this kind.
func (k clientKind) manager(r *rig, dial dialer, hooks ...redis.Hook) *redlock.Manager {
	var cfg redlock.Config
	for i, node := range r.nodes {
		node.SetPassword("secret")
		opts := redis.Options{Addr: nodeAddress(i), Dialer: dial}
		if k.streaming {
			opts.StreamingCredentialsProvider = streamedPassword("secret")
		} else {
			opts.Password = "secret"
		}
		client := r.newClient(opts)
		for _, hook := range hooks {
			client.AddHook(hook)
		}
		var given redis.UniversalClient = client
		switch {
		case k.embedded:
			given = struct{ *redis.Client }{client}
		case k.opaque:
			given = struct{ redis.UniversalClient }{client}
		}
		cfg.Nodes = append(cfg.Nodes, redlock.Client(given))
	}
	return r.newManager(cfg)
}

// useLocks acquires, extends, inspects and releases "job" with various options. It calls
// held each time that it holds the lock.
func useLocks(r *rig, m *redlock.Manager, held func()) {
	for _, opts := range [][]redlock.LockOption{nil, {redlock.WithToken("mine")}, {redlock.WithFence()}} {
		lock := r.mustLock(m, "job", opts...)
		require.NoError(r.t, lock.Extend(r.t.Context(), time.Minute))
		_, err := m.Inspect(r.t.Context(), "job")
		require.NoError(r.t, err)
		held()
		r.mustUnlock(lock)
		faketime.Advance(3 * time.Second) // an idle connection may return to the pool
	}
}

// prefixKeys puts the keys of a command into the namespace "app:". It relies on numkeys
// being a string.
func prefixKeys(cmd redis.Cmder) {
	var keys []any
	switch args := cmd.Args(); cmd.Name() {
	case "set", "get", "del", "exists":
		keys = args[1:2]
	case "eval", "evalsha":
		numkeys, _ := args[2].(string)
		n, _ := strconv.Atoi(numkeys)
		keys = args[3 : 3+n]
	}
	for i, key := range keys {
		keys[i] = fmt.Sprint("app:", key)
	}
}

// limiter is a redis.Limiter that refuses everything while it is set.
type limiter struct{ atomic.Bool }

func (l *limiter) Allow() error {
	if l.Load() {
		return errors.New("rate limit exceeded")
	}
	return nil
}

func (*limiter) ReportResult(error) {}

// A client's node votes again after an outage, and keeps no key of a failed attempt.
func TestClient_ServerReturns(t *testing.T) {
	t.Parallel()
	onClients(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[0].Kill()
		r.nodes[1].Pause()
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 4*time.Second)
		faketime.Advance(10 * time.Second)
		r.clearFaults(0)
		r.clearFaults(1)
		faketime.Advance(cleanupTime)
		r.requireKeys("a", 0)
		r.mustLock(r.Manager, "a")
		r.requireKeys("a", 3)
	})
}

// A client whose dialer ignores its context does not hold up a call.
func TestClient_DialerHangs(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		var hangs atomic.Bool
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if hangs.Load() { // it ignores ctx
				faketime.Sleep(5 * time.Second)
			}
			return r.net.DialContext(ctx, network, address)
		}
		m := r.newManager(onClient(r.newClient(redis.Options{Dialer: dial})))
		r.mustUnlock(r.mustLock(m, "a"))
		hangs.Store(true)
		r.nodes[0].Kill()
		for range 3 {
			start := time.Now()
			_, err := m.TryLock(t.Context(), "a")
			require.Between(t, "elapsed time", time.Since(start), 0, 4*time.Second)
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
		}
		hangs.Store(false)
	})
}

// A server that has restarted as a replica does not vote through a client.
func TestClient_Replica(t *testing.T) {
	t.Parallel()
	onClients(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		r.connect()
		r.nodes[0].Kill()
		r.nodes[0].SetRole("slave")
		r.nodes[0].Start()
		r.nodes[1].Kill()
		faketime.Advance(20 * time.Second)
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		r.nodes[0].SetRole("master")
		faketime.Advance(20 * time.Second)
		r.mustLock(r.Manager, "b")
	})
}

// Two clients that have come to lead to one server have one vote.
func TestClient_SameServer(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		var moved atomic.Bool // the name of the first server leads to the second one now
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == nodeAddress(0) && moved.Load() {
				address = nodeAddress(1)
			}
			return r.net.DialContext(ctx, network, address)
		}
		var nodes []redlock.Node
		for i := range r.nodes {
			nodes = append(nodes, redlock.Client(r.newClient(redis.Options{Addr: nodeAddress(i), Dialer: dial})))
		}
		mine := r.newManager(redlock.Config{Nodes: nodes})
		require.NoError(t, mine.Ping(t.Context()))
		r.nodes[1].FailWith("set", "OOM command not allowed when used memory > 'maxmemory'.")
		r.mustLock(r.Manager, "a") // on the first and the third
		r.nodes[1].FailWith("set", "")
		moved.Store(true)
		r.nodes[0].KillClients() // of the user's client, too
		if second, err := mine.TryLock(t.Context(), "a"); err == nil {
			t.Errorf("TryLock = %v with one server of three, want an error", second)
		}
	})
}

// A client without a read timeout loses at most one connection to a silent server.
func TestClient_SilentServer(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		client := r.newClient(redis.Options{ReadTimeout: -1})
		m := r.newManager(onClient(client))
		r.mustUnlock(r.mustLock(m, "a"))
		r.nodes[0].Pause()
		_, err := m.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		faketime.Advance(time.Minute)
		require.Between(t, "connections of the pool", client.PoolStats().TotalConns, 0, 1)
	})
}

// A Limiter that refuses commands makes a call wait. It does not take the node down.
func TestClient_Limiter(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		refusing := new(limiter)
		a := newApplication(r, redis.Options{Limiter: refusing})
		handshakes := countCommands(r.nodes[0], "SCRIPT")
		refusing.Store(true)
		time.AfterFunc(1800*time.Millisecond, func() { refusing.Store(false) })
		r.mustUnlock(r.mustLock(a.Manager, "a"))
		require.Equal(t, "SCRIPT commands", countCommands(r.nodes[0], "SCRIPT"), handshakes)
		r.requireKeys("a", 0)
	})
}

// Every script has an argument where a hook that prefixes keys looks for one, even that of Ping.
func TestClient_HookExpectsKey(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		a := newApplication(r, redis.Options{})
		a.client.AddHook(beforeEach(func(cmd redis.Cmder) {
			if strings.HasPrefix(cmd.Name(), "eval") && len(cmd.Args()) < 4 {
				t.Errorf("the hook got %q, want an argument after numkeys", cmd.Args())
			}
		}))
		before := countCommands(r.nodes[0], "EVALSHA")
		require.NoError(t, a.Ping(t.Context()))
		r.mustUnlock(r.mustLock(a.Manager, "a"))
		require.Equal(t, "scripts", countCommands(r.nodes[0], "EVALSHA")-before, 3)
	})
}

// The client's hooks see each command for a lock exactly once.
func TestClient_HooksSeeCommands(t *testing.T) {
	t.Parallel()
	forEachCase(t, 1, redlock.Config{}, clientKinds, func(t *testing.T, r *rig, kind clientKind) {
		var mu sync.Mutex
		var seen, received []string
		m := kind.manager(r, r.net.DialContext, beforeEach(func(cmd redis.Cmder) {
			mu.Lock()
			defer mu.Unlock()
			if slices.Contains(cmd.Args(), "job") {
				seen = append(seen, fmt.Sprint(cmd.Name(), cmd.Args()[1:]))
			}
		}))
		useLocks(r, m, func() {})
		for _, c := range r.nodes[0].Commands() {
			if slices.Contains(c.Args, "job") {
				received = append(received, fmt.Sprint(strings.ToLower(c.Name), c.Args))
			}
		}
		mu.Lock()
		defer mu.Unlock()
		if len(seen) == 0 || !slices.Equal(seen, received) {
			t.Errorf("the hook saw %q, the server received %q", seen, received)
		}
	})
}

// With a hook that prefixes keys, every operation uses the prefixed key and no other.
func TestClient_PrefixHook(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, redlock.Config{}, clientKinds, func(t *testing.T, r *rig, kind clientKind) {
		m := kind.manager(r, r.net.DialContext, beforeEach(prefixKeys))
		useLocks(r, m, func() {
			r.requireKeys("app:job", 3)
			r.requireKeys("job", 0)
		})
		var callers sync.WaitGroup
		for i := range 50 { // concurrent releases may be batched
			lock := r.mustLock(m, fmt.Sprint("job", i))
			callers.Go(func() {
				faketime.Sleep(time.Second)
				if err := lock.Unlock(t.Context()); err != nil {
					t.Errorf("Unlock = %v, want nil", err)
				}
			})
		}
		callers.Wait()
		synctest.Wait()
		for _, node := range r.nodes {
			for _, key := range node.Keys() {
				if !strings.HasPrefix(key, "app:") || strings.Contains(key, "job") {
					t.Errorf("unexpected key %q", key)
				}
			}
			node.Set("app:job", "another process", time.Minute)
		}
		_, err := m.TryLock(t.Context(), "job")
		require.ErrorIs(t, err, redlock.ErrTaken)
	})
}

// List, ListAll and ForceUnlockAll miss the locks behind a hook that prefixes keys.
func TestClient_PrefixHookHidesLocks(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		useClient(r, redis.Options{}).AddHook(beforeEach(prefixKeys))
		r.mustLock(r.Manager, "job")
		for _, list := range []func(context.Context, string) (redlock.Listing, error){r.List, r.ListAll} {
			listing, err := list(t.Context(), "job")
			require.NoError(t, err)
			require.Equal(t, "listed locks", len(listing.Locks), 0)
		}
		released, err := r.ForceUnlockAll(t.Context(), "job")
		require.NoError(t, err)
		require.Equal(t, "released locks", released, 0)
		r.requireKeys("app:job", 1)
	})
}

// A command that waits for a full pool passes the hook several times, and its key still gets one prefix.
func TestClient_PrefixHookFullPool(t *testing.T) {
	const poolSize, busy = 2, time.Second
	for name, options := range map[string]redis.Options{
		"MaxActiveConns": {MaxActiveConns: poolSize},
		"PoolTimeout":    {PoolSize: poolSize, PoolTimeout: 200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.WaitsForPool(t)
			bubble(t, 1, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig) {
				ctx, node := t.Context(), r.nodes[0]
				client := useClient(r, options)
				client.AddHook(beforeEach(prefixKeys))
				r.connect()
				node.OnCommand(slowCommands(busy))
				withFullPool := func(call func()) {
					var load sync.WaitGroup
					defer load.Wait()
					for range redis.DefaultPipelinePoolSize + poolSize {
						load.Go(func() {
							_, _ = client.Pipelined(ctx, func(p redis.Pipeliner) error { return p.StrLen(ctx, "x").Err() })
						})
						synctest.Wait()
					}
					start := time.Now()
					call()
					require.Between(t, "the wait for a connection", time.Since(start), busy, busy+10*time.Millisecond)
				}

				node.Set("app:job", "another process", time.Minute)
				withFullPool(func() {
					_, err := r.TryLock(ctx, "job")
					require.ErrorIs(t, err, redlock.ErrTaken)
				})
				node.Do("DEL", "app:job")

				for _, opts := range [][]redlock.LockOption{nil, {redlock.WithFence()}, {redlock.WithShared()}} {
					var lock *redlock.Lock
					withFullPool(func() { lock = r.mustLock(r.Manager, "job", opts...) })
					r.requireKeys("app:job", 1)
					withFullPool(func() { r.mustExtend(lock, 2*time.Minute) })
					withFullPool(func() { r.mustUnlock(lock) })
					r.requireKeys("app:job", 0)
				}
				for _, c := range node.Commands() {
					if strings.Contains(fmt.Sprint(c.Args), "app:app:") || slices.Contains(c.Args, "job") {
						t.Errorf("the node got %s %q, want keys with one prefix", c.Name, c.Args)
					}
				}
			})
		})
	}
}

// A hook that fails, skips or repeats commands never causes a held lock to be granted,
// and the manager recovers when the hook stops.
func TestClient_InterferingHook(t *testing.T) {
	t.Parallel()
	forEachCase(t, 1, redlock.Config{}, map[string]func(next func() error) error{
		"fails":   func(func() error) error { return errors.New("circuit open") },
		"skips":   func(func() error) error { return nil },
		"repeats": func(next func() error) error { return errors.Join(next(), next()) },
	}, func(t *testing.T, r *rig, interfere func(func() error) error) {
		var active atomic.Bool
		active.Store(true)
		m := clientKind{}.manager(r, r.net.DialContext, pipelineHook(func(cmds []redis.Cmder, next func() error) error {
			if active.Load() && slices.Contains(cmds[0].Args(), "held") {
				return interfere(next)
			}
			return next()
		}))
		r.nodes[0].Set("held", "another process", time.Minute)
		var callers sync.WaitGroup
		callers.Go(func() {
			if _, err := m.TryLock(t.Context(), "held", redlock.WithTTL(time.Second)); err == nil {
				t.Error("acquired a lock that is held")
			}
		})
		synctest.Wait()
		_, _ = m.TryLock(t.Context(), "free") // its grant must not count for the first call
		callers.Wait()
		active.Store(false)
		faketime.Advance(5 * time.Second)
		r.mustUnlock(r.mustLock(m, "job"))
	})
}

// Every kind of client authenticates, at first and after the server restarts.
func TestClient_Reconnect(t *testing.T) {
	t.Parallel()
	forEachCase(t, 1, redlock.Config{}, clientKinds, func(_ *testing.T, r *rig, kind clientKind) {
		m := kind.manager(r, r.net.DialContext)
		lock := r.mustLock(m, "job", redlock.WithTTL(time.Minute))
		r.nodes[0].Kill()
		r.nodes[0].Start()
		_ = m.Ping(r.t.Context()) // may find the broken connection
		faketime.Advance(5 * time.Second)
		r.mustUnlock(lock)
		r.requireKeys("job", 0)
	})
}

// A server gets no second vote when the pool of another node's client reconnects to it.
func TestClient_PoolChangesServer(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, redlock.Config{}, clientKinds, func(t *testing.T, r *rig, kind clientKind) {
		var moved atomic.Bool
		m := kind.manager(r, func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == nodeAddress(0) && moved.Load() {
				address = nodeAddress(1)
			}
			return r.net.DialContext(ctx, network, address)
		})
		lock := r.mustLock(m, "job")
		moved.Store(true)
		r.nodes[0].Kill()
		r.nodes[2].Kill()
		pipeline := r.clients[0].Pipeline() // the application's traffic makes the pool reconnect
		pipeline.Ping(t.Context())
		_, err := pipeline.Exec(t.Context())
		require.NoError(t, err)
		require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrNoQuorum)
		moved.Store(false)
		r.nodes[1].KillClients()
	})
}

// The library names the client's own protocol in HELLO, because some servers otherwise switch to RESP2.
func TestClient_HelloKeepsProtocol(t *testing.T) {
	t.Parallel()
	onClients(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		r.mustLock(r.Manager, "a")
		for _, c := range r.nodes[0].Commands() {
			if c.Name == "HELLO" && (len(c.Args) == 0 || c.Args[0] != "2") {
				t.Errorf("a RESP2 client sent HELLO %q", c.Args)
			}
		}
	})
}

// A client without a read timeout recovers from repeated silent losses.
func TestClient_NoReadTimeout(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		useClient(r, redis.Options{ReadTimeout: -1})
		for range 5 {
			require.NoError(t, r.Do(t.Context(), "b", noWork))
			each(r.nodes, (*fakeredis.Node).DropConnections)
			_ = r.Do(t.Context(), "a", noWork)
			faketime.Sleep(time.Minute)
		}
		r.nodes[0].KillClients()
	})
}

// A release waits for its delayed acquire, although the pool has other connections.
func TestClient_KeyOrder(t *testing.T) {
	t.Parallel()
	onClients(t, 3, redlock.Config{}, func(_ *testing.T, r *rig) {
		r.connect()
		var delayed atomic.Bool
		r.nodes[2].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if strings.HasPrefix(c.Name, "EVAL") && !delayed.Swap(true) {
				a.Delay = 100 * time.Millisecond
			}
			return a
		})
		lock := r.mustLock(r.Manager, "a")
		faketime.Advance(10 * time.Millisecond) // at first, a command for any key would wait for that pipeline
		r.mustUnlock(lock)
		faketime.Advance(100 * time.Millisecond)
		r.requireKeys("a", 0)
	})
}

// If the server rejects a client that has only a user name, the error shows where a password goes.
func TestClient_PasswordAsUser(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		r.nodes[0].SetPassword("sesame")
		err := r.newManager(onClient(r.newClient(redis.Options{Username: "sesame"}))).Ping(t.Context())
		require.ErrorContains(t, err, "redis://:password@host")
		require.Equal(t, "the error has the word", strings.Contains(err.Error(), "sesame"), false)
	})
}

// A job finds its mark through a hook that rewrites only the keys of scripts, and without the permission for GETRANGE.
func TestClient_HookForScripts(t *testing.T) {
	t.Parallel()
	forEachCase(t, 3, redlock.Config{}, clientKinds, func(t *testing.T, r *rig, kind clientKind) {
		m := kind.manager(r, r.net.DialContext, beforeEach(func(cmd redis.Cmder) {
			if strings.HasPrefix(cmd.Name(), "eval") {
				prefixKeys(cmd)
			}
		}))
		each(r.nodes, func(n *fakeredis.Node) { n.Deny("getrange") })
		for _, want := range []bool{true, false} {
			ran, err := recipes.Job{Manager: m, Name: "job", AtLeastOnce: true}.RunKey(t.Context(), "key", noWork)
			require.NoError(t, err)
			require.Equal(t, "ran", ran, want)
		}
		r.requireKeys("app:job"+markSuffix, 3)
	})
}
