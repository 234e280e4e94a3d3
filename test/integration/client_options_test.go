package integration

import (
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/redis/go-redis/v9/push"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// clientOptions returns the options that every kind of client has, or that only NewClient has.
func clientOptions() map[string]redis.Options {
	cache := func() *redis.ClientSideCacheConfig { return &redis.ClientSideCacheConfig{MaxEntries: 100} }
	return map[string]redis.Options{
		"resp2":       {Protocol: 2},
		"resp3":       {Protocol: 3, UnstableResp3: true},
		"identity":    {ClientName: "billing", IdentitySuffix: "v1"},
		"no-identity": {DisableIdentity: true},
		"db":          {DB: 3},
		"on-connect":  {OnConnect: func(ctx context.Context, c *redis.Conn) error { return c.Ping(ctx).Err() }},
		"no-retries":  {MaxRetries: -1, DialerRetries: 1},
		"retries": {
			MaxRetries: 10, MinRetryBackoff: -1, MaxRetryBackoff: -1, DialerRetryTimeout: time.Millisecond,
			DialerRetryBackoff: func(int) time.Duration { return time.Millisecond },
		},
		"no-timeouts":       {ReadTimeout: -1, WriteTimeout: -1, DialTimeout: time.Hour},
		"no-deadlines":      {ReadTimeout: -2, WriteTimeout: -2, Dialer: dialWithoutDeadlines},
		"context-timeouts":  {ContextTimeoutEnabled: true},
		"one-connection":    {PoolSize: 1, PipelinePoolSize: -1, PoolTimeout: time.Millisecond},
		"max-active":        {MaxActiveConns: 1, PipelinePoolSize: -1},
		"one-dial":          {MaxConcurrentDials: 1, PipelinePoolSize: 1},
		"min-idle":          {MinIdleConns: 3, PipelineMinIdleConns: 3, PoolFIFO: true},
		"max-idle":          {MaxIdleConns: 1, ConnMaxIdleTime: time.Millisecond},
		"limiter":           {Limiter: unlimited{}},
		"auto-pipeline":     {AutoPipelineOptions: redis.DefaultAutoPipelineOptions()},
		"push-processor":    {PushNotificationProcessor: push.NewProcessor()},
		"no-notifications":  {MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}},
		"cache":             {ClientSideCacheConfig: cache()},
		"cache-of-the-user": {ClientSideCache: redis.NewLocalCache(*cache())},
		"cache-opt-in":      {ClientSideCacheConfig: cache(), ClientSideCacheTrackingMode: redis.TrackingModeOptIn},
		"cache-tuned": {
			ClientSideCacheConfig: cache(), ClientSideCacheCoalesceMisses: true,
			ClientSideCacheRefreshOnInvalidate: true, ClientSideCacheInvalidationBatchWindow: time.Hour,
		},
		"short-lifetime": {
			ConnMaxLifetime: 5 * time.Millisecond, ConnMaxLifetimeJitter: time.Millisecond,
			ConnMaxLifetimeReapInterval: 5 * time.Millisecond,
		},
		"small-buffers": {
			ReadBufferSize: 128, WriteBufferSize: 128, PipelineReadBufferSize: 128, PipelineWriteBufferSize: 128,
		},
	}
}

// loginOptions returns the ways to reach a server that has TLS, a socket and a password.
func loginOptions(t *testing.T, s *servers.Server, ca *servers.CA) map[string]redis.Options {
	const user, password = "default", "secret"
	rows := map[string]redis.Options{
		"password": {Username: user, Password: password, AuthEmptyPassword: true},
		"provider": {CredentialsProvider: func() (string, string) { return user, password }},
		"provider-context": {
			CredentialsProviderContext: func(context.Context) (string, string, error) { return user, password, nil },
		},
		"streaming": {StreamingCredentialsProvider: fixedCredentials{auth.NewBasicCredentials(user, password)}},
	}
	for name, options := range rows {
		options.Addr = s.Addr
		options.TLSConfig = ca.Config(t)
		rows[name] = options
	}
	rows["unix"] = redis.Options{Network: "unix", Addr: s.Socket, Password: password}
	return rows
}

// inertOptions are the fields of redis.Options that do not change how a connection behaves.
var inertOptions = []string{
	"NodeAddress", "DisableIndentity", "FailingTimeoutSeconds", "OTelRecorder", "CommandMetadata",
	"ClientSideCacheable", "ClientSideCacheStrategy",
}

type unlimited struct{}

func (unlimited) Allow() error       { return nil }
func (unlimited) ReportResult(error) {}

type fixedCredentials struct{ credentials auth.Credentials }

func (c fixedCredentials) Subscribe(auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return c.credentials, func() error { return nil }, nil
}

// A tunnel is a connection without deadlines, as an SSH client returns it.
type tunnel struct{ net.Conn }

var errNoDeadlines = errors.New("deadline not supported")

func (tunnel) SetDeadline(time.Time) error      { return errNoDeadlines }
func (tunnel) SetReadDeadline(time.Time) error  { return errNoDeadlines }
func (tunnel) SetWriteDeadline(time.Time) error { return errNoDeadlines }

func dialWithoutDeadlines(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return tunnel{conn}, nil
}

// withOptions copies the options that are set into the fields of the same name in to, which points to
// a struct. It reports whether there was any.
func withOptions(to any, options redis.Options) (copied bool) {
	for field, value := range reflect.ValueOf(options).Fields() {
		if target := reflect.ValueOf(to).Elem().FieldByName(field.Name); target.IsValid() && !value.IsZero() {
			target.Set(value)
			copied = true
		}
	}
	return copied
}

// A hiddenClient is a wrapper that keeps its client out of reach.
type hiddenClient struct{ hidden }

type hidden interface{ redis.UniversalClient }

// clientKinds returns the kinds of client on the deployment page.
func (b *testbed) clientKinds() map[string]func() redis.UniversalClient {
	universal := func(options redis.UniversalOptions) func() redis.UniversalClient {
		return func() redis.UniversalClient { return redis.NewUniversalClient(&options) }
	}
	return map[string]func() redis.UniversalClient{
		"universal":          universal(redis.UniversalOptions{Addrs: []string{b.addr()}}),
		"universal-sentinel": universal(redis.UniversalOptions{Addrs: b.sentinels.Addrs(), MasterName: sentinelMaster}),
		"universal-cluster":  universal(redis.UniversalOptions{Addrs: b.cluster.Addrs()}),
		"cluster-readonly":   universal(redis.UniversalOptions{Addrs: b.cluster.Addrs(), ReadOnly: true}),
		"cluster-random":     universal(redis.UniversalOptions{Addrs: b.cluster.Addrs(), RouteRandomly: true}),
		"cluster-latency":    universal(redis.UniversalOptions{Addrs: b.cluster.Addrs(), RouteByLatency: true}),
		"failover-cluster":   func() redis.UniversalClient { return redis.NewFailoverClusterClient(b.failoverOptions()) },
		"embedded":           func() redis.UniversalClient { return struct{ *redis.Client }{b.client(3)} },
		"embedded-cluster":   func() redis.UniversalClient { return interfaceClient{clusterClient(b.cluster)} },
		"hidden":             func() redis.UniversalClient { return hiddenClient{b.client(3)} },
		"hidden-cluster":     func() redis.UniversalClient { return hiddenClient{clusterClient(b.cluster)} },
		"own-slots": func() redis.UniversalClient {
			slots := []redis.ClusterSlot{{Start: 0, End: 16383, Nodes: []redis.ClusterNode{{Addr: b.addr()}}}}
			return redis.NewClusterClient(&redis.ClusterOptions{
				ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil },
			})
		},
	}
}

// addOptionRows adds a client with each of the clientOptions for a server, for Sentinel and for a cluster.
func (b *testbed) addOptionRows(rows map[string]func() redis.UniversalClient) {
	for name, options := range clientOptions() {
		rows["client/"+name] = func() redis.UniversalClient {
			options := clientOptions()[name]
			options.Addr = b.addr()
			return redis.NewClient(&options)
		}
		// The subscription of a failover client to its Sentinel always sets deadlines.
		if withOptions(new(redis.FailoverOptions), options) && name != "no-deadlines" {
			rows["failover/"+name] = func() redis.UniversalClient {
				failover := b.failoverOptions()
				withOptions(failover, clientOptions()[name])
				return redis.NewFailoverClient(failover)
			}
		}
		if withOptions(new(redis.ClusterOptions), options) {
			rows["cluster/"+name] = func() redis.UniversalClient {
				cluster := &redis.ClusterOptions{Addrs: b.cluster.Addrs()}
				withOptions(cluster, clientOptions()[name])
				return redis.NewClusterClient(cluster)
			}
		}
	}
}

// Every kind of client, with every option that changes how a connection behaves, locks, waits, renews
// and releases. It does so alone, and in a quorum that needs its vote.
func TestClient_Options(t *testing.T) {
	t.Parallel()
	masters := []string{sentinelMaster, plainMaster}
	b := &testbed{
		sentinels: servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Masters: masters}),
		cluster:   servers.StartCluster(t, servers.Default, servers.ClusterOptions{}),
	}
	ca := servers.NewCA(t)
	secure := servers.Start(t, servers.Default, servers.Options{
		Password: "secret", Socket: true, TLS: &servers.TLS{CA: ca, Cert: ca.Server(t)},
	})
	logins := loginOptions(t, secure, ca)
	requireAllOptions(t, clientOptions(), logins)

	rows := b.clientKinds()
	b.addOptionRows(rows)
	for name, options := range logins {
		rows["client/"+name] = func() redis.UniversalClient { return redis.NewClient(&options) }
	}
	healthy := servers.Start(t, servers.Default, servers.Options{}).Addr
	down := loopback.Addr(loopback.Port())
	for name, newClient := range rows {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testLifecycle(t, func() []any { return []any{newClient()} })
			testLifecycle(t, func() []any { return []any{newClient(), healthy, down} })
		})
	}
}

// requireAllOptions requires that the tables leave out no option, which a newer go-redis may have added.
func requireAllOptions(t *testing.T, tables ...map[string]redis.Options) {
	t.Helper()
	var all redis.Options
	for _, table := range tables {
		for _, options := range table {
			withOptions(&all, options)
		}
	}
	for field, value := range reflect.ValueOf(all).Fields() {
		if field.IsExported() && value.IsZero() && !slices.Contains(inertOptions, field.Name) {
			t.Errorf("no row sets Options.%s", field.Name)
		}
	}
}

// testLifecycle takes a lock through its acquisition, a renewal and its release, which must wake a waiter.
func testLifecycle(t *testing.T, d deployment) {
	t.Helper()
	cfg := patient(d.config(t))
	cfg.RenewInterval = 20 * time.Millisecond
	holder, waiter := openConfig(t, cfg), d.open(t)
	resource := newResource(t)
	requirelock.Locked(t, waiter, resource, false) // a cache must not keep this answer
	lock := acquire(t, holder, resource, redlock.WithAutoRenew())
	until := lock.Until()
	requirelock.Locked(t, waiter, resource, true)
	result := startWaiter(t, waiter, resource)
	require.Eventually(t, func() error {
		if !lock.Until().After(until) {
			return errors.New("the lock has not been renewed")
		}
		return nil
	})
	require.NoError(t, lock.Unlock(t.Context()))
	require.NoError(t, require.Receive(t, "the waiter", result))
	requirelock.Locked(t, holder, resource, false)
}
