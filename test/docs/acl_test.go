package docs_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// documentedACL returns the rules of the user that docs/deployment.md creates.
func documentedACL(t *testing.T) string {
	t.Helper()
	blocks := pages.Blocks(t, root, "acl")
	require.Equal(t, "the number of ACL blocks", len(blocks), 1)
	return strings.TrimPrefix(blocks[0].Text, "ACL SETUSER ")
}

// aclKinds returns the servers that have permissions for channels and subcommands.
func aclKinds() []servers.Kind {
	return slices.DeleteFunc(servers.All(), func(kind servers.Kind) bool { return kind.Name == servers.Redis60.Name })
}

// The documented ACL is sufficient for every operation. Without one of its permissions, exactly
// the operations fail that the table names.
func TestACL_Permissions(t *testing.T) {
	t.Parallel()
	rules := documentedACL(t)
	rows := pages.Rows(t, root, "Missing permission", "Effect")
	var explained []string
	for _, row := range rows {
		for _, command := range pages.Spans(row[0]) {
			explained = append(explained, "+"+command)
		}
	}
	granted := regexp.MustCompile(`\+\S+`).FindAllString(rules, -1)
	slices.Sort(explained)
	slices.Sort(granted)
	if !slices.Equal(explained, granted) {
		t.Errorf("the table explains %q, and the ACL grants %q", explained, granted)
	}

	for _, kind := range aclKinds() {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			u := &user{t: t, server: servers.Start(t, kind, servers.Options{Users: []string{rules}})}
			require.NoError(t, u.server.Client.Set(t.Context(), "lock:held", "by somebody", 0).Err())
			u.checkEffect("nothing", "")
			requireNoDenials(t, u.server, "client|setinfo") // docs/troubleshooting.md calls this one harmless
			for _, row := range rows {
				for _, command := range pages.Spans(row[0]) {
					u.acl("-" + command)
					u.checkEffect(command, row[1])
					u.acl("+" + command)
				}
			}
		})
	}
}

// requireNoDenials requires that the ACL log of server has no entry, except for the given commands.
func requireNoDenials(t *testing.T, server *servers.Server, except ...string) {
	t.Helper()
	denials, err := server.Client.ACLLog(t.Context(), 100).Result()
	require.NoError(t, err)
	for _, denial := range denials {
		if !slices.Contains(except, denial.Object) {
			t.Fatalf("%s denied %s", server.Addr, denial.Object)
		}
	}
}

// A user is the ACL user "locker" of a server.
type user struct {
	t      *testing.T
	server *servers.Server
	locks  int
}

// acl changes the user's permissions.
func (u *user) acl(rule string) {
	u.t.Helper()
	require.NoError(u.t, u.server.Client.Do(u.t.Context(), "ACL", "SETUSER", "locker", rule).Err())
}

// checkEffect checks that exactly those operations fail that effect, a cell of the table, names.
// If a step of locking itself fails, the named functions after it cannot be tried.
func (u *user) checkEffect(missing, effect string) {
	u.t.Helper()
	for _, use := range uses {
		err := u.try(use.try)
		if strings.Contains(effect, use.name) != (err != nil) {
			u.t.Errorf("without %s: %s: got %v, and the table says: %s", missing, use.name, err, effect)
		}
		if err != nil && !strings.HasPrefix(use.name, "`") {
			return
		}
	}
}

// try runs use with a new manager and a new resource.
func (u *user) try(use func(ctx context.Context, m *redlock.Manager, resource string) error) error {
	u.t.Helper()
	nodes, err := redlock.ParseNodes("redis://locker:secret@" + u.server.Addr)
	require.NoError(u.t, err)
	nodes[0].ConnectTimeout = nodeTimeout
	m, err := redlock.New(redlock.Config{Nodes: nodes, KeyPrefix: "lock:", TTL: time.Minute, NodeTimeout: nodeTimeout})
	require.NoError(u.t, err)
	canceled, cancel := context.WithCancel(u.t.Context())
	cancel()
	defer m.Close(canceled) // does not wait for keys that cannot be deleted without del
	u.locks++
	return use(u.t.Context(), m, fmt.Sprint("report-", u.locks))
}

// uses are the operations, named as in the table.
var uses = []struct {
	name string
	try  func(ctx context.Context, m *redlock.Manager, resource string) error
}{
	{"Locking fails", func(ctx context.Context, m *redlock.Manager, resource string) error {
		_, err := m.TryLock(ctx, resource)
		return err
	}},
	{"`Ping`", func(ctx context.Context, m *redlock.Manager, _ string) error { return m.Ping(ctx) }},
	{"can be acquired, but", func(ctx context.Context, m *redlock.Manager, resource string) error {
		lock, err := m.TryLock(ctx, resource)
		if err != nil {
			return err
		}
		return errors.Join(lock.Extend(ctx, 2*lock.TTL()), lock.Unlock(ctx))
	}},
	{"`IsLocked`", func(ctx context.Context, m *redlock.Manager, resource string) error {
		_, err := m.IsLocked(ctx, resource)
		return err
	}},
	{"`Lock`", func(ctx context.Context, m *redlock.Manager, _ string) error {
		// A waiter's second attempt uses other commands than its first.
		_, err := m.Lock(ctx, "held", redlock.WithAttempts(2))
		return unlessIs(err, redlock.ErrTaken)
	}},
	{"`Inspect`", func(ctx context.Context, m *redlock.Manager, _ string) error {
		_, err := m.Inspect(ctx, "held")
		return err
	}},
	{"`Resume`", func(ctx context.Context, m *redlock.Manager, _ string) error {
		_, err := m.Resume(ctx, "held", "a token")
		return unlessIs(err, redlock.ErrNotHeld)
	}},
	{"`ForceUnlock`", func(ctx context.Context, m *redlock.Manager, resource string) error {
		_, err := m.TryLock(ctx, resource)
		return errors.Join(err, m.ForceUnlock(ctx, resource))
	}},
	{"`WithNoExpiry`", func(ctx context.Context, m *redlock.Manager, resource string) error {
		lock, err := m.TryLock(ctx, resource, redlock.WithNoExpiry())
		if err != nil {
			return err
		}
		return lock.Unlock(ctx)
	}},
}

// unlessIs returns an error unless err matches target.
func unlessIs(err, target error) error {
	if errors.Is(err, target) {
		return nil
	}
	return fmt.Errorf("error = %v, want %v", err, target)
}

// queuelessACL allows locks and their notifications, but not the queue.
const queuelessACL = "locker on >secret resetchannels &redlock:released:* ~lock:* +set +get +getrange +del +pttl " +
	"+pexpire +persist +exists +eval +evalsha +script|load +publish +subscribe +unsubscribe +ping +hello " +
	"+info +client|kill"

// The documented ACL allows the queue. Without the queue, a notification wakes the waiter.
func TestACL_Waiting(t *testing.T) {
	t.Parallel()
	for rules, queued := range map[string]int{documentedACL(t): 1, queuelessACL: 0} {
		for _, kind := range aclKinds() {
			t.Run(fmt.Sprint(kind.Name, "/queued=", queued), func(t *testing.T) {
				t.Parallel()
				u := &user{t: t, server: servers.Start(t, kind, servers.Options{Users: []string{rules}})}
				for _, opts := range [][]redlock.LockOption{nil, {redlock.WithPermits(1)}} {
					err := u.try(func(ctx context.Context, holder *redlock.Manager, resource string) error {
						return u.try(func(_ context.Context, waiter *redlock.Manager, _ string) error {
							return u.handOver(ctx, holder, waiter, resource, queued, append(opts, redlock.WithTTL(time.Hour)))
						})
					})
					require.NoError(t, err)
				}
			})
		}
	}
}

// handOver releases a lock once another manager, which never retries by itself, waits for it.
func (u *user) handOver(
	ctx context.Context, holder, waiter *redlock.Manager, resource string, queued int, opts []redlock.LockOption,
) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	lock, err := holder.TryLock(ctx, resource, opts...)
	if err != nil {
		return err
	}
	won := make(chan error, 1)
	go func() {
		never := redlock.WithBackoff(func(int) time.Duration { return time.Hour })
		won <- waiter.Do(ctx, resource, func(context.Context, *redlock.Lock) error { return nil }, append(opts, never)...)
	}()
	channel := "redlock:released:0:lock:" + lock.Resource()
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		state, _ := holder.Inspect(ctx, resource)
		if state.Waiting == queued && u.server.Client.PubSubNumSub(ctx, channel).Val()[channel] > 0 {
			break
		}
	}
	return errors.Join(ctx.Err(), lock.Unlock(ctx), <-won)
}

// additionalACL returns the documented user with the permissions of each feature whose name contains word.
func additionalACL(t *testing.T, word string) string {
	t.Helper()
	rules := []string{documentedACL(t)}
	for _, row := range pages.Rows(t, root, "Feature", "Additional permissions") {
		if strings.Contains(strings.ToLower(row[0]), word) {
			rules = append(rules, pages.Spans(row[1])[0])
		}
	}
	return strings.Join(rules, " ")
}

// The documented additional permissions are sufficient for fencing tokens and the restart guard.
func TestACL_FenceAndGuard(t *testing.T) {
	t.Parallel()
	server := servers.Start(t, servers.Default, servers.Options{Users: []string{additionalACL(t, "restart_guard")}})
	m := newManager(t, redlock.Config{
		Nodes:     []redlock.Node{{Host: "127.0.0.1", Port: server.Port, Username: "locker", Password: "secret"}},
		KeyPrefix: "lock:", RestartGuard: time.Minute,
	})
	servers.Admit(t, m)
	lock, err := m.TryLock(t.Context(), "a", redlock.WithFence())
	require.NoError(t, err)
	if lock.Fence() == 0 {
		t.Error("Fence = 0, want a fencing token")
	}
}

// On a cluster, the documented user can lock, fence, wait and notify without a denial.
func TestACL_Cluster(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	cluster := servers.StartCluster(t, servers.Redis70, servers.ClusterOptions{
		Member: servers.Options{Users: []string{additionalACL(t, "cluster")}}, NoReplicas: true,
	})
	cfg := redlock.Config{
		Nodes:     []redlock.Node{{Cluster: cluster.Addrs(), Username: "locker", Password: "secret"}},
		KeyPrefix: "lock:",
	}
	holder, waiter := newManager(t, cfg), newManager(t, cfg)

	lock, err := holder.TryLock(ctx, "report", redlock.WithFence())
	require.NoError(t, err)
	_, err = waiter.Lock(ctx, "report", redlock.WithAttempts(3))
	require.ErrorIs(t, err, redlock.ErrTaken)
	require.NoError(t, lock.Extend(ctx, 0))
	require.NoError(t, lock.Unlock(ctx))
	require.NoError(t, holder.Ping(ctx))
	for _, server := range cluster.Servers {
		requireNoDenials(t, server)
	}
}

// The documented additional permissions are sufficient for shared locks.
func TestACL_Shared(t *testing.T) {
	t.Parallel()
	options := servers.Options{Users: []string{additionalACL(t, "shared")}}
	u := &user{t: t, server: servers.Start(t, servers.Default, options)}
	require.NoError(t, u.try(func(ctx context.Context, m *redlock.Manager, resource string) error {
		return m.Do(ctx, resource, func(ctx context.Context, lock *redlock.Lock) error {
			state, err := m.Inspect(ctx, resource)
			require.Equal(t, "Reading", state.Reading, 1)
			return errors.Join(err, lock.Extend(ctx, 0))
		}, redlock.WithShared())
	}))
	requireNoDenials(t, u.server, "client|setinfo")
}

// The documented additional permission lets client_name take effect.
func TestACL_ClientName(t *testing.T) {
	t.Parallel()
	for rules, named := range map[string]bool{documentedACL(t): false, additionalACL(t, "client_name"): true} {
		server := servers.Start(t, servers.Default, servers.Options{Users: []string{rules}})
		node := redlock.Node{Host: server.Addr, Username: "locker", Password: "secret", ClientName: "billing"}
		m := newManager(t, redlock.Config{Nodes: []redlock.Node{node}, KeyPrefix: "lock:"})
		require.NoError(t, m.Ping(t.Context()))
		clients := server.Client.ClientList(t.Context()).Val()
		require.Equal(t, "the connection has its name", strings.Contains(clients, " name=billing "), named)
	}
}

// The documented user can neither acquire nor release a lock under another prefix.
func TestACL_OtherPrefix(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	other := strings.NewReplacer("locker", "other", "~lock:", "~other:", ":lock:", ":other:").Replace(documentedACL(t))
	server := servers.Start(t, servers.Default, servers.Options{Users: []string{documentedACL(t), other}})
	connect := func(username string) *redlock.Manager {
		node := redlock.Node{Host: server.Addr, Username: username, Password: "secret"}
		return newManager(t, redlock.Config{Nodes: []redlock.Node{node}, KeyPrefix: "other:", TTL: time.Minute})
	}
	lock, err := connect("other").TryLock(ctx, "held")
	require.NoError(t, err)

	stranger := connect("locker")
	_, err = stranger.TryLock(ctx, "free")
	requirelock.ConfigError(t, err, "nodes[0].username")
	requirelock.ConfigError(t, stranger.ForceUnlock(ctx, "held"), "nodes[0].username")
	require.NoError(t, lock.Unlock(ctx))
}

// Without scripts, a node from a URI grants a lock that can be neither extended nor released. A client grants none.
func TestACL_NoScripts(t *testing.T) {
	t.Parallel()
	options := servers.Options{Users: []string{documentedACL(t) + " -@scripting"}}
	u := &user{t: t, server: servers.Start(t, servers.Default, options)}
	require.ErrorAs[*redlock.ConfigError](t, u.try(func(ctx context.Context, m *redlock.Manager, resource string) error {
		lock, err := m.TryLock(ctx, resource)
		require.NoError(t, err)
		require.ErrorIs(t, lock.Extend(ctx, 0), redlock.ErrNoQuorum)
		require.ErrorIs(t, lock.Unlock(ctx), redlock.ErrNoQuorum)
		return m.Ping(ctx)
	}))
	client := redis.NewClient(&redis.Options{Addr: u.server.Addr, Username: "locker", Password: "secret"})
	t.Cleanup(func() { client.Close() })
	m := newManager(t, redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}, KeyPrefix: "lock:"})
	_, err := m.TryLock(t.Context(), "a")
	require.ErrorAs[*redlock.ConfigError](t, err)
}

// With the steps of "Changing a password" in docs/operations.md, both passwords work during the rollout. A process
// that has kept the old one fails only when it reconnects.
func TestACL_ChangePassword(t *testing.T) {
	t.Parallel()
	steps := passwordCommands(t, "ACL SETUSER locker ")
	require.Equal(t, "commands in the steps", len(steps), 2)
	server := servers.Start(t, servers.Default, servers.Options{})
	require.NoError(t, runCommand(t, server, pages.Blocks(t, root, "acl")[0].Text).Err())
	connect := func(password string) *redlock.Manager {
		nodes, err := redlock.ParseNodes("redis://locker:" + password + "@" + server.Addr)
		require.NoError(t, err)
		m := newManager(t, redlock.Config{Nodes: nodes, KeyPrefix: "lock:"})
		require.NoError(t, m.Ping(t.Context()))
		return m
	}

	require.NoError(t, runCommand(t, server, steps[0]).Err())
	missed, deployed := connect("secret"), connect("new-secret")
	require.NoError(t, runCommand(t, server, steps[1]).Err())
	require.NoError(t, missed.Ping(t.Context()))

	require.NoError(t, runCommand(t, server, "CLIENT KILL USER locker").Err())
	require.Eventually(t, func() error { return deployed.Ping(t.Context()) })
	err := recipes.NewElection(missed, "leader").Run(t.Context(), func(context.Context, *redlock.Lock) error {
		t.Error("a process leads with the old password")
		return nil
	})
	requirelock.ConfigError(t, err, "nodes[0].password")
}

// passwordCommands returns the commands for changing a password that start with prefix.
func passwordCommands(t *testing.T, prefix string) []string {
	t.Helper()
	isOther := func(span string) bool { return !strings.HasPrefix(span, prefix) }
	commands := slices.DeleteFunc(pages.Spans(section(t, "docs/operations.md", "Changing a password").Prose()), isOther)
	if len(commands) == 0 {
		t.Fatalf("the steps have no command %q", prefix)
	}
	return commands
}
