package transport_test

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
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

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
func (k clientKind) manager(r *rig.Rig, dial rig.Dialer, hooks ...redis.Hook) *redlock.Manager {
	var cfg redlock.Config
	for i, node := range r.Nodes {
		node.SetPassword("secret")
		opts := redis.Options{Addr: rig.NodeAddress(i), Dialer: dial}
		if k.streaming {
			opts.StreamingCredentialsProvider = streamedPassword("secret")
		} else {
			opts.Password = "secret"
		}
		client := r.NewClient(opts)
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
	return r.NewManager(cfg)
}

// useLocks acquires, extends, inspects and releases "job" with various options. It calls
// held each time that it holds the lock.
func useLocks(r *rig.Rig, m *redlock.Manager, held func()) {
	for _, opts := range [][]redlock.LockOption{nil, {redlock.WithToken("mine")}, {redlock.WithFence()}} {
		lock := r.MustLock(m, "job", opts...)
		require.NoError(r.T, lock.Extend(r.T.Context(), time.Minute))
		_, err := m.Inspect(r.T.Context(), "job")
		require.NoError(r.T, err)
		held()
		r.MustUnlock(lock)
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

// A client's node votes again after an outage, and keeps no key of a failed attempt.
func TestClient_ServerReturns(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.Nodes[0].Kill()
		r.Nodes[1].Pause()
		start := time.Now()
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Between(t, "elapsed time", time.Since(start), 0, 4*time.Second)
		faketime.Advance(10 * time.Second)
		r.ClearFaults(0)
		r.ClearFaults(1)
		faketime.Advance(rig.CleanupTime)
		r.RequireKeys("a", 0)
		r.MustLock(r.Manager, "a")
		r.RequireKeys("a", 3)
	})
}

// A client whose dialer ignores its context does not hold up a call.
func TestClient_DialerHangs(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		var hangs atomic.Bool
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if hangs.Load() { // it ignores ctx
				faketime.Sleep(5 * time.Second)
			}
			return r.Net.DialContext(ctx, network, address)
		}
		m := r.NewManager(rig.OnClient(r.NewClient(redis.Options{Dialer: dial})))
		r.MustUnlock(r.MustLock(m, "a"))
		hangs.Store(true)
		r.Nodes[0].Kill()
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
	rig.OnClients(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.Nodes[0].Kill()
		r.Nodes[0].SetRole("slave")
		r.Nodes[0].Start()
		r.Nodes[1].Kill()
		faketime.Advance(20 * time.Second)
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		r.Nodes[0].SetRole("master")
		faketime.Advance(20 * time.Second)
		r.MustLock(r.Manager, "b")
	})
}

// Two clients that have come to lead to one server have one vote.
func TestClient_SameServer(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		var moved atomic.Bool // the name of the first server leads to the second one now
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == rig.NodeAddress(0) && moved.Load() {
				address = rig.NodeAddress(1)
			}
			return r.Net.DialContext(ctx, network, address)
		}
		var nodes []redlock.Node
		for i := range r.Nodes {
			nodes = append(nodes, redlock.Client(r.NewClient(redis.Options{Addr: rig.NodeAddress(i), Dialer: dial})))
		}
		mine := r.NewManager(redlock.Config{Nodes: nodes})
		require.NoError(t, mine.Ping(t.Context()))
		r.Nodes[1].FailWith("set", "OOM command not allowed when used memory > 'maxmemory'.")
		r.MustLock(r.Manager, "a") // on the first and the third
		r.Nodes[1].FailWith("set", "")
		moved.Store(true)
		r.Nodes[0].KillClients() // of the user's client, too
		if second, err := mine.TryLock(t.Context(), "a"); err == nil {
			t.Errorf("TryLock = %v with one server of three, want an error", second)
		}
	})
}

// A client without a read timeout loses at most one connection to a silent server.
func TestClient_SilentServer(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		client := r.NewClient(redis.Options{ReadTimeout: -1})
		m := r.NewManager(rig.OnClient(client))
		r.MustUnlock(r.MustLock(m, "a"))
		r.Nodes[0].Pause()
		_, err := m.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		faketime.Advance(time.Minute)
		require.Between(t, "connections of the pool", client.PoolStats().TotalConns, 0, 1)
	})
}

// A Limiter that refuses commands makes a call wait. It does not take the node down.
func TestClient_Limiter(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		refusing := new(rig.Limiter)
		a := newApplication(r, redis.Options{Limiter: refusing})
		handshakes := rig.CountCommands(r.Nodes[0], "SCRIPT")
		refusing.Store(true)
		time.AfterFunc(1800*time.Millisecond, func() { refusing.Store(false) })
		r.MustUnlock(r.MustLock(a.Manager, "a"))
		require.Equal(t, "SCRIPT commands", rig.CountCommands(r.Nodes[0], "SCRIPT"), handshakes)
		r.RequireKeys("a", 0)
	})
}

// Every script has an argument where a hook that prefixes keys looks for one, even that of Ping.
func TestClient_HookExpectsKey(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		a := newApplication(r, redis.Options{})
		a.client.AddHook(rig.BeforeEach(func(cmd redis.Cmder) {
			if strings.HasPrefix(cmd.Name(), "eval") && len(cmd.Args()) < 4 {
				t.Errorf("the hook got %q, want an argument after numkeys", cmd.Args())
			}
		}))
		before := rig.CountCommands(r.Nodes[0], "EVALSHA")
		require.NoError(t, a.Ping(t.Context()))
		r.MustUnlock(r.MustLock(a.Manager, "a"))
		require.Equal(t, "scripts", rig.CountCommands(r.Nodes[0], "EVALSHA")-before, 3)
	})
}

// The client's hooks see each command for a lock exactly once.
func TestClient_HooksSeeCommands(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, clientKinds, func(t *testing.T, r *rig.Rig, kind clientKind) {
		var mu sync.Mutex
		var seen, received []string
		m := kind.manager(r, r.Net.DialContext, rig.BeforeEach(func(cmd redis.Cmder) {
			mu.Lock()
			defer mu.Unlock()
			if slices.Contains(cmd.Args(), "job") {
				seen = append(seen, fmt.Sprint(cmd.Name(), cmd.Args()[1:]))
			}
		}))
		useLocks(r, m, func() {})
		for _, c := range r.Nodes[0].Commands() {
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
	rig.ForEachCase(t, 3, redlock.Config{}, clientKinds, func(t *testing.T, r *rig.Rig, kind clientKind) {
		m := kind.manager(r, r.Net.DialContext, rig.BeforeEach(prefixKeys))
		useLocks(r, m, func() {
			r.RequireKeys("app:job", 3)
			r.RequireKeys("job", 0)
		})
		var callers sync.WaitGroup
		for i := range 50 { // concurrent releases may be batched
			lock := r.MustLock(m, fmt.Sprint("job", i))
			callers.Go(func() {
				faketime.Sleep(time.Second)
				if err := lock.Unlock(t.Context()); err != nil {
					t.Errorf("Unlock = %v, want nil", err)
				}
			})
		}
		callers.Wait()
		synctest.Wait()
		for _, node := range r.Nodes {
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
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		rig.UseClient(r, redis.Options{}).AddHook(rig.BeforeEach(prefixKeys))
		r.MustLock(r.Manager, "job")
		for _, list := range []func(context.Context, string) (redlock.Listing, error){r.List, r.ListAll} {
			listing, err := list(t.Context(), "job")
			require.NoError(t, err)
			require.Equal(t, "listed locks", len(listing.Locks), 0)
		}
		released, err := r.ForceUnlockAll(t.Context(), "job")
		require.NoError(t, err)
		require.Equal(t, "released locks", released, 0)
		r.RequireKeys("app:job", 1)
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
			rig.Bubble(t, 1, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig.Rig) {
				ctx, node := t.Context(), r.Nodes[0]
				client := rig.UseClient(r, options)
				client.AddHook(rig.BeforeEach(prefixKeys))
				r.Connect()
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
					withFullPool(func() { lock = r.MustLock(r.Manager, "job", opts...) })
					r.RequireKeys("app:job", 1)
					withFullPool(func() { r.MustExtend(lock, 2*time.Minute) })
					withFullPool(func() { r.MustUnlock(lock) })
					r.RequireKeys("app:job", 0)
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
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]func(next func() error) error{
		"fails":   func(func() error) error { return errors.New("circuit open") },
		"skips":   func(func() error) error { return nil },
		"repeats": func(next func() error) error { return errors.Join(next(), next()) },
	}, func(t *testing.T, r *rig.Rig, interfere func(func() error) error) {
		var active atomic.Bool
		active.Store(true)
		m := clientKind{}.manager(r, r.Net.DialContext, rig.PipelineHook(func(cmds []redis.Cmder, next func() error) error {
			if active.Load() && slices.Contains(cmds[0].Args(), "held") {
				return interfere(next)
			}
			return next()
		}))
		r.Nodes[0].Set("held", "another process", time.Minute)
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
		r.MustUnlock(r.MustLock(m, "job"))
	})
}

// Every kind of client authenticates, at first and after the server restarts.
func TestClient_Reconnect(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, clientKinds, func(_ *testing.T, r *rig.Rig, kind clientKind) {
		m := kind.manager(r, r.Net.DialContext)
		lock := r.MustLock(m, "job", redlock.WithTTL(time.Minute))
		r.Nodes[0].Kill()
		r.Nodes[0].Start()
		_ = m.Ping(r.T.Context()) // may find the broken connection
		faketime.Advance(5 * time.Second)
		r.MustUnlock(lock)
		r.RequireKeys("job", 0)
	})
}

// A server gets no second vote when the pool of another node's client reconnects to it.
func TestClient_PoolChangesServer(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, clientKinds, func(t *testing.T, r *rig.Rig, kind clientKind) {
		var moved atomic.Bool
		m := kind.manager(r, func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == rig.NodeAddress(0) && moved.Load() {
				address = rig.NodeAddress(1)
			}
			return r.Net.DialContext(ctx, network, address)
		})
		lock := r.MustLock(m, "job")
		moved.Store(true)
		r.Nodes[0].Kill()
		r.Nodes[2].Kill()
		pipeline := r.Clients[0].Pipeline() // the application's traffic makes the pool reconnect
		pipeline.Ping(t.Context())
		_, err := pipeline.Exec(t.Context())
		require.NoError(t, err)
		require.ErrorIs(t, lock.Extend(t.Context(), 0), redlock.ErrNoQuorum)
		moved.Store(false)
		r.Nodes[1].KillClients()
	})
}

// The library names the client's own protocol in HELLO, because some servers otherwise switch to RESP2.
func TestClient_HelloKeepsProtocol(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a")
		for _, c := range r.Nodes[0].Commands() {
			if c.Name == "HELLO" && (len(c.Args) == 0 || c.Args[0] != "2") {
				t.Errorf("a RESP2 client sent HELLO %q", c.Args)
			}
		}
	})
}

// A client without a read timeout recovers from repeated silent losses.
func TestClient_NoReadTimeout(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		rig.UseClient(r, redis.Options{ReadTimeout: -1})
		for range 5 {
			require.NoError(t, r.Do(t.Context(), "b", rig.NoWork))
			rig.Each(r.Nodes, (*fakeredis.Node).DropConnections)
			_ = r.Do(t.Context(), "a", rig.NoWork)
			faketime.Sleep(time.Minute)
		}
		r.Nodes[0].KillClients()
	})
}

// A release waits for its delayed acquire, although the pool has other connections.
func TestClient_KeyOrder(t *testing.T) {
	t.Parallel()
	rig.OnClients(t, 3, redlock.Config{}, func(_ *testing.T, r *rig.Rig) {
		r.Connect()
		var delayed atomic.Bool
		r.Nodes[2].OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if strings.HasPrefix(c.Name, "EVAL") && !delayed.Swap(true) {
				a.Delay = 100 * time.Millisecond
			}
			return a
		})
		lock := r.MustLock(r.Manager, "a")
		faketime.Advance(10 * time.Millisecond) // at first, a command for any key would wait for that pipeline
		r.MustUnlock(lock)
		faketime.Advance(100 * time.Millisecond)
		r.RequireKeys("a", 0)
	})
}

// If the server rejects a client that has only a user name, the error shows where a password goes.
func TestClient_PasswordAsUser(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].SetPassword("sesame")
		err := r.NewManager(rig.OnClient(r.NewClient(redis.Options{Username: "sesame"}))).Ping(t.Context())
		require.ErrorContains(t, err, "redis://:password@host")
		require.Equal(t, "the error has the word", strings.Contains(err.Error(), "sesame"), false)
	})
}

// A job finds its mark through a hook that rewrites only the keys of scripts, and without the permission for GETRANGE.
func TestClient_HookForScripts(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 3, redlock.Config{}, clientKinds, func(t *testing.T, r *rig.Rig, kind clientKind) {
		m := kind.manager(r, r.Net.DialContext, rig.BeforeEach(func(cmd redis.Cmder) {
			if strings.HasPrefix(cmd.Name(), "eval") {
				prefixKeys(cmd)
			}
		}))
		rig.Each(r.Nodes, func(n *fakeredis.Node) { n.Deny("getrange") })
		for _, want := range []bool{true, false} {
			ran, err := recipes.Job{Manager: m, Name: "job", AtLeastOnce: true}.RunKey(t.Context(), "key", rig.NoWork)
			require.NoError(t, err)
			require.Equal(t, "ran", ran, want)
		}
		r.RequireKeys("app:job"+rig.MarkSuffix, 3)
	})
}
