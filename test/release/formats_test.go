package release_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The data of each stored format still opens. Each case is named for the commit that first wrote it.
func TestFormats(t *testing.T) {
	t.Parallel()
	const (
		token   = "0123456789abcdef0123456789abcdef@web-1:815"
		counter = 1 << 52 // far ahead of the clock, so that only the stored counter can give the next token
	)
	ctx := t.Context()
	idle := func(context.Context, *redlock.Lock) error { return nil }
	server := servers.Start(t, servers.Default, servers.Options{})
	m := open(t, server.URI(), 0)
	set := func(key, value string) { require.NoError(t, server.Client.Set(ctx, key, value, time.Hour).Err()) }

	t.Run("216a9f7 lock", func(t *testing.T) {
		set("plain", token)
		lock, err := m.Resume(ctx, "plain", token)
		require.NoError(t, err)
		require.NoError(t, lock.Unlock(ctx))
	})
	t.Run("1855f21 fenced lock", func(t *testing.T) {
		set("fenced", token+"\x1f42")
		lock, err := m.Resume(ctx, "fenced", token)
		require.NoError(t, err)
		require.Equal(t, "the fencing token", lock.Fence(), 42)
	})
	t.Run("1855f21 fence and guard hash", func(t *testing.T) {
		fields := map[string]any{"server": "0a1b", "ttl": "30000"}
		for slot := range 1024 {
			fields[strconv.Itoa(slot)] = counter
		}
		require.NoError(t, server.Client.HSet(ctx, "redlock:{fence}", fields).Err())
		guarded := open(t, server.URI(), time.Minute)
		servers.Admit(t, guarded)
		require.Equal(t, "the fencing token", nextFence(t, guarded, "guarded"), counter+1)
		hash := server.Client.HGetAll(ctx, "redlock:{fence}").Val()
		require.Equal(t, "the fields that nobody writes", hash["server"]+" "+hash["ttl"]+hash["mirror"], "0a1b 30000")
	})
	t.Run("1fa0f1c counter on a cluster", func(t *testing.T) {
		cluster := servers.StartCluster(t, servers.Installed, servers.ClusterOptions{NoReplicas: true})
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
		defer client.Close()
		require.NoError(t, client.HSet(ctx, "redlock:{7}:fence", "0", counter).Err())
		require.Equal(t, "the fencing token", nextFence(t, open(t, cluster.URI(), 0), "{7}a"), counter+1)
	})
	t.Run("1fa0f1c permit and period", func(t *testing.T) {
		set("pool:0", token)
		_, err := m.TryLock(ctx, "pool", redlock.WithPermits(1))
		require.ErrorIs(t, err, redlock.ErrTaken)
		set("report:period", token)
		ran, err := recipes.Once{Manager: m, Name: "report", Period: 2 * time.Hour}.Do(ctx, idle)
		require.NoError(t, err)
		require.Equal(t, "ran", ran, false)
	})
	t.Run("465bf0e mark", func(t *testing.T) {
		set("report:run:2027-01", token)
		ran, err := recipes.Job{Manager: m, Name: "report"}.RunKey(ctx, "2027-01", idle)
		require.NoError(t, err)
		require.Equal(t, "ran", ran, false)
	})
	t.Run("released mark", func(t *testing.T) {
		set("gone:run:1:cleared:"+token[:16], token+" (mark)")
		listing, err := m.ListAll(ctx, "gone:")
		require.NoError(t, err)
		require.Equal(t, "listed keys", len(listing.Locks)+len(listing.Marks), 0)
	})
	t.Run("status of a job", func(t *testing.T) {
		const member = `redlock-status:{"last":{"id":"by%20hand","owner":"web-1:815","started":"2027-01-08T05:00:00Z",` +
			`"state":"running"},"success":{"id":"2027-01-08T04:00:00Z","scheduled":"2027-01-08T04:00:00Z","owner":"web-2:7",` +
			`"started":"2027-01-08T04:00:01Z","ended":"2027-01-08T04:02:30Z","state":"succeeded"},"failures":2}`
		stored := redis.Z{Member: member, Score: 1799384400000000}
		require.NoError(t, server.Client.ZAdd(ctx, "export:run::status", stored).Err())
		status, err := recipes.Job{Manager: m, Name: "export"}.Status(ctx)
		require.NoError(t, err)
		four := time.Date(2027, 1, 8, 4, 0, 0, 0, time.UTC)
		require.Equal(t, "the status", status, recipes.Status{
			LastRun: recipes.Run{ID: "by hand", Owner: "web-1:815", StartedAt: four.Add(time.Hour), State: recipes.Interrupted},
			LastSuccess: recipes.Run{
				ID: "2027-01-08T04:00:00Z", ScheduledAt: four, Owner: "web-2:7",
				StartedAt: four.Add(time.Second), EndedAt: four.Add(150 * time.Second), State: recipes.Succeeded,
			},
			ConsecutiveFailures: 3,
		})
	})
	t.Run("status of a canceled run", func(t *testing.T) {
		const member = `redlock-status:{"last":{"id":"7","owner":"web-1:815","started":"2027-01-08T05:00:00Z",` +
			`"ended":"2027-01-08T05:01:00Z","state":"interrupted"},"failures":1}`
		stored := redis.Z{Member: member, Score: 1799384400000001}
		require.NoError(t, server.Client.ZAdd(ctx, "import:run::status", stored).Err())
		status, err := recipes.Job{Manager: m, Name: "import"}.Status(ctx)
		require.NoError(t, err)
		five := time.Date(2027, 1, 8, 5, 0, 0, 0, time.UTC)
		require.Equal(t, "the status", status, recipes.Status{
			LastRun: recipes.Run{
				ID: "7", Owner: "web-1:815", StartedAt: five, EndedAt: five.Add(time.Minute), State: recipes.Interrupted,
			},
			ConsecutiveFailures: 1,
		})
	})
	t.Run("b93848d readers", func(t *testing.T) {
		set("{7}b", "\x1ereaders")
		reader := redis.Z{Member: token, Score: float64(time.Now().Add(time.Hour).UnixMilli())}
		require.NoError(t, server.Client.ZAdd(ctx, "redlock:{7}:readers:{7}b", reader).Err())
		state, err := m.Inspect(ctx, "{7}b")
		require.NoError(t, err)
		require.Equal(t, "the readers", strings.Join(state.Readers, ","), "web-1:815")
	})
}

// open returns a manager that is closed when the test ends.
func open(t *testing.T, uri string, guard time.Duration) *redlock.Manager {
	t.Helper()
	nodes, err := redlock.ParseNodes(uri)
	require.NoError(t, err)
	nodes[0].ConnectTimeout = require.Deadline
	cfg := redlock.Config{Nodes: nodes, TTL: time.Minute, NodeTimeout: require.Deadline, RestartGuard: guard}
	m, err := redlock.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

func nextFence(t *testing.T, m *redlock.Manager, resource string) uint64 {
	t.Helper()
	lock, err := m.TryLock(t.Context(), resource, redlock.WithFence())
	require.NoError(t, err)
	return lock.Fence()
}
