package goredis

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// These tests pin the behavior of go-redis that undocumented.go lists. If one fails after an upgrade,
// that file must change.

func TestMain(m *testing.M) {
	logging.Disable()
	m.Run()
}

const address = "10.0.0.1:6379"

var noNotifications = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled} // they resolve names

func newClient(t *testing.T, network *fakeredis.Net, options redis.Options) *redis.Client {
	options.Addr = address
	if options.Dialer == nil {
		options.Dialer = network.DialContext
	}
	options.Protocol = 2
	options.MaintNotificationsConfig = noNotifications
	client := redis.NewClient(&options)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// mustPipeline sends a command on a connection for pipelines.
func mustPipeline(t *testing.T, client redis.Cmdable, args ...string) {
	t.Helper()
	_, err := execOnce(t.Context(), client, [][]string{args})
	require.NoError(t, err)
}

// A failover client is recognized, and queryMaster moves it to the master that its Sentinel reports.
func TestUndocumented_FailoverClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		network.Start(t, address)
		promoted := network.Start(t, "10.0.0.2:6379")
		var master atomic.Value
		master.Store("10.0.0.1")
		network.Start(t, "10.0.1.1:26379").OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			switch {
			case c.Name != "SENTINEL":
			case strings.EqualFold(c.Args[0], "SENTINELS"):
				a.Reply = "*0\r\n"
			default:
				a.Reply = fmt.Sprintf("*2\r\n$8\r\n%s\r\n$4\r\n6379\r\n", master.Load())
			}
			return a
		})
		client := redis.NewFailoverClient(&redis.FailoverOptions{
			SentinelAddrs: []string{"10.0.1.1:26379"}, MasterName: "leader", Dialer: network.DialContext, Protocol: 2,
		})
		defer client.Close()
		require.Equal(t, "isFailoverClient of a failover client", isFailoverClient(client), true)
		require.Equal(t, "isFailoverClient of another", isFailoverClient(newClient(t, network, redis.Options{})), false)

		mustPipeline(t, client, "SET", "before", "1")
		master.Store("10.0.0.2")
		require.NoError(t, queryMaster(t.Context(), client))
		mustPipeline(t, client, "SET", "after", "1")
		require.Equal(t, "keys on the new master", fmt.Sprint(promoted.Keys()), "[after]")
	})
}

// A dialCounter is a hook that counts the connections.
type dialCounter struct{ atomic.Int32 }

func (c *dialCounter) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c.Add(1)
		return next(ctx, network, address)
	}
}

func (*dialCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (*dialCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// execAside uses a new connection with the client's hooks and OnConnect, and leaves the client as it was.
func TestUndocumented_ExecAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		server := network.Start(t, address)
		server.SetRunID("first")
		var connects atomic.Int32
		client := newClient(t, network, redis.Options{OnConnect: func(context.Context, *redis.Conn) error {
			connects.Add(1)
			return nil
		}})
		dials := new(dialCounter)
		client.AddHook(dials)
		mustPipeline(t, client, "PING")

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Equal(t, "the run_id", link.MasterID(execAside(ctx, client, link.WitnessCommands)), "first")
		require.Equal(t, "dials through the hook", dials.Load(), 2)
		require.Equal(t, "calls of OnConnect", connects.Load(), 2)

		before := len(server.Commands())
		require.NoError(t, client.Ping(t.Context()).Err()) // connects the other pool
		isInfo := func(c fakeredis.Command) bool { return c.Name == "INFO" }
		require.Equal(t, "a later connection sends INFO", slices.ContainsFunc(server.Commands()[before:], isInfo), false)

		server.Kill()
		_, err := execAside(ctx, client, link.WitnessCommands)
		require.Equal(t, "the error for a stopped server is a dial error", link.IsDialError(err), true)
	})
}

// The Dialer finds the context of execAside among the values of its own.
func TestUndocumented_DialerContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		network.Start(t, address)
		var found any
		client := newClient(t, network, redis.Options{Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
			found = ctx.Value(asideKey{})
			return network.DialContext(ctx, "tcp", address)
		}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := execAside(ctx, client, link.WitnessCommands)
		require.NoError(t, err)
		require.Equal(t, "the value in the Dialer", found, any(ctx))
	})
}

func newScriptCmd(ctx context.Context, key string) *onceCmd {
	return &onceCmd{Cmd: redis.NewCmd(ctx, "EVAL", "return redis.call('INCR', KEYS[1])", "1", key)}
}

// A command that becomes too late while it waits for a connection does not execute.
func TestUndocumented_TooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		server := network.Start(t, address)
		client := newClient(t, network, redis.Options{CredentialsProvider: func() (string, string) {
			faketime.Sleep(time.Second)
			return "", ""
		}})
		start := time.Now()
		late, timely := newScriptCmd(t.Context(), "late"), newScriptCmd(t.Context(), "timely")
		late.tooLate = func() bool { return time.Since(start) > 0 }
		pipe := client.Pipeline()
		require.NoError(t, errors.Join(pipe.Process(t.Context(), late), pipe.Process(t.Context(), timely)))
		go pipe.Exec(t.Context())
		synctest.Wait()
		require.Equal(t, "written before there is a connection", timely.argsCalls.Load() > 0, false)
		faketime.Advance(time.Second)
		require.Equal(t, "written", timely.argsCalls.Load() > 0, true)
		require.Equal(t, "keys", fmt.Sprint(server.Keys()), "[timely]")
	})
}

// A command that has executed after a redirect, and lost its reply, is not taken for one that was refused.
func TestUndocumented_StaleError(t *testing.T) {
	for _, lost := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			network := fakeredis.NewNet()
			cluster := network.StartCluster(t, 2)
			source := cluster.Owner("{a}")
			target := cluster.AddShard()
			client := newClusterRoute(t, network, cluster).client
			mustPipeline(t, client, "SET", "{a}warm", "1")
			cluster.Migrate("{a}", target).Finish()
			target.Master().OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if c.Name == "EVAL" && !lost {
					a.Reply = "-MOVED 15495 " + source.Master().Address() + "\r\n"
				}
				a.CutReply = c.Name == "EVAL" && lost
				return a
			})

			pipe := client.Pipeline()
			first, second := newScriptCmd(t.Context(), "{a}1"), newScriptCmd(t.Context(), "{a}2")
			require.NoError(t, errors.Join(pipe.Process(t.Context(), first), pipe.Process(t.Context(), second)))
			_, _ = pipe.Exec(t.Context())
			require.Equal(t, "executed", target.Master().Exists("{a}1"), lost)
			require.Equal(t, "the error is a redirect", isRedirect(second.Err()), true)
			require.Equal(t, "hasStaleErr", second.hasStaleErr(), lost)
		})
	}
}

// newClusterRoute returns the route of a client that knows the slot map, and is closed with the test.
func newClusterRoute(t *testing.T, network *fakeredis.Net, cluster *fakeredis.Cluster) *route {
	client := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{cluster.Shards()[0].Master().Address()}, Dialer: network.DialContext, Protocol: 2,
		MaintNotificationsConfig: noNotifications,
	})
	t.Cleanup(func() {
		_ = client.Close()
		faketime.Sleep(10 * time.Second) // go-redis does not wait for its reloads
	})
	r := newRoute(client, client)
	require.NoError(t, r.loadSlots(t.Context()))
	return r
}

// The slot map is current when reloadSlots returns, and a failed master leaves a gap that findGaps notices.
func TestUndocumented_SlotMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		cluster := network.StartCluster(t, 3)
		r := newClusterRoute(t, network, cluster)
		shard := cluster.Owner("a")
		shard.Failover()
		r.reloadSlots(t.Context())
		require.Equal(t, "the master after a failover", r.addressFor(t.Context(), "a"), shard.Master().Address())

		shard.MarkFailed()
		r.reloadSlots(t.Context())
		for range 10 {
			r.findGaps(t.Context())
		}
		require.Equal(t, "the master of a failed shard", r.addressFor(t.Context(), "a"), "")
	})
}

// A copy of a cluster client's options creates a client that connects in the same way, and closing that leaves the
// first one working.
func TestUndocumented_CopiedOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		r := newClusterRoute(t, network, network.StartCluster(t, 3))
		options := *r.cluster.Options()
		second := redis.NewClusterClient(&options)
		mustPipeline(t, second, "SET", "a", "1")
		require.NoError(t, second.Close())

		value, err := r.cluster.Get(t.Context(), "a").Result()
		require.NoError(t, err)
		require.Equal(t, "the value that the second client has set", value, "1")
	})
}

// A reload of the slot map that begins during another sends no request of its own, and ends with that one.
func TestUndocumented_SharedReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		cluster := network.StartCluster(t, 3)
		r := newClusterRoute(t, network, cluster)
		var requests atomic.Int32
		count := func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "CLUSTER" {
				requests.Add(1)
			}
			return a
		}
		for _, shard := range cluster.Shards() {
			shard.Master().OnCommand(count)
			shard.Master().SetDelay(100*time.Millisecond, 100*time.Millisecond)
			shard.Replica().OnCommand(count)
			shard.Replica().SetDelay(100*time.Millisecond, 100*time.Millisecond)
		}
		firstEnded := make(chan time.Time, 1)
		go func() {
			r.reloadSlots(t.Context())
			firstEnded <- time.Now()
		}()
		faketime.Advance(50 * time.Millisecond)
		r.reloadSlots(t.Context())
		secondEnded := time.Now()
		require.Equal(t, "the time between the ends of the reloads", secondEnded.Sub(<-firstEnded), 0)
		require.Equal(t, "requests for the slot map", requests.Load(), 1)
	})
}

// With shardsFilter, a client uses CLUSTER SLOTS only while CLUSTER SHARDS lists a master that has been replaced.
func TestUndocumented_ShardsFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		cluster := network.StartCluster(t, 3)
		cluster.OmitSlotsAfterFailover()
		var fallbacks atomic.Int32
		count := func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "CLUSTER" && c.Args[0] == "slots" {
				fallbacks.Add(1)
			}
			return a
		}
		for _, shard := range cluster.Shards() {
			shard.Master().OnCommand(count)
			shard.Replica().OnCommand(count)
		}
		r := newClusterRoute(t, network, cluster)
		require.NoError(t, r.cluster.ForEachShard(t.Context(), func(_ context.Context, member *redis.Client) error {
			member.AddHook(shardsFilter{})
			return nil
		}))
		r.reloadSlots(t.Context())
		require.Equal(t, "requests for CLUSTER SLOTS on a healthy cluster", fallbacks.Load(), 0)

		shard := cluster.Owner("a")
		shard.MarkFailed()
		r.reloadSlots(t.Context())
		require.Equal(t, "requests for CLUSTER SLOTS before the failover", fallbacks.Load(), 0)

		shard.Failover()
		r.reloadSlots(t.Context())
		require.Equal(t, "requests for CLUSTER SLOTS after the failover", fallbacks.Load(), 1)
		require.Equal(t, "the master", r.addressFor(t.Context(), "a"), shard.Master().Address())
	})
}

// idle and capacity describe the pool that pipelines use, also on a client from within.
func TestUndocumented_PipelinePool(t *testing.T) {
	for size, capacity := range map[int]int{0: 3 + redis.DefaultPipelinePoolSize, -1: 3} {
		synctest.Test(t, func(t *testing.T) {
			network := fakeredis.NewNet()
			network.Start(t, address)
			client := newClient(t, network, redis.Options{PoolSize: 3, PipelinePoolSize: size})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			mustPipeline(t, within(ctx, client), "PING")
			require.Equal(t, "idle connections", pool{client: client}.idle(), 1)
			require.Equal(t, "pipelines have their own pool", client.PoolStats().PipelineStats != nil, size == 0)
			require.Equal(t, "capacity", newRoute(client, client).capacity(), capacity)
		})
	}
}

// Full pools count hits while their server replies, and none while it is frozen.
func TestUndocumented_PoolHits(t *testing.T) {
	faketime.WaitsForPool(t)
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		cluster := network.StartCluster(t, 2)
		master := cluster.Owner("a").Master()
		master.SetDelay(time.Millisecond, time.Millisecond)
		r := newClusterRoute(t, network, cluster)
		mustPipeline(t, r.client, "SET", "a", "1")
		require.Equal(t, "idle pools are full", r.loadFor(t.Context(), "a").full, false)

		ctx, cancel := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		for range 2 * r.capacity() {
			calls.Go(func() {
				for ctx.Err() == nil {
					_, _ = execOnce(ctx, r.client, [][]string{{"GET", "a"}})
				}
			})
		}
		defer calls.Wait()
		defer cancel()
		newHits := func() uint32 {
			faketime.Advance(100 * time.Millisecond)
			before := r.loadFor(ctx, "a")
			faketime.Advance(100 * time.Millisecond)
			after := r.loadFor(ctx, "a")
			require.Equal(t, "busy pools are full", after.full, true)
			return after.hits - before.hits
		}
		require.Between(t, "hits while the server replies", newHits(), 1, math.MaxUint32)
		master.Pause()
		defer master.Resume()
		require.Equal(t, "hits while it is frozen", newHits(), 0)
	})
}

// A full pool counts the calls that wait, and serves them in order.
func TestUndocumented_PoolOrder(t *testing.T) {
	faketime.WaitsForPool(t)
	synctest.Test(t, func(t *testing.T) {
		const callers = 10
		network := fakeredis.NewNet()
		server := network.Start(t, address)
		client := newClient(t, network, redis.Options{PoolSize: 1, PipelinePoolSize: -1})
		r := newRoute(client, client)
		mustPipeline(t, client, "PING")
		server.Pause()
		var calls sync.WaitGroup
		for i := range callers {
			calls.Go(func() { _, _ = execOnce(t.Context(), client, [][]string{{"APPEND", "order", fmt.Sprint(i)}}) })
			synctest.Wait()
		}
		before := r.loadFor(t.Context(), "order")
		require.Equal(t, "waiting calls", before.waiting, callers-1)
		server.Resume()
		calls.Wait()
		require.Equal(t, "served calls", r.loadFor(t.Context(), "order").served-before.served, before.waiting)
		require.Equal(t, "their order", server.Get("order"), "0123456789")
	})
}

// A probe makes the pool discard a bad connection, and no other.
func TestUndocumented_Discard(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*fakeredis.Node)
		idle  int
	}{
		"healthy": {func(*fakeredis.Node) {}, 1},
		"silent":  {(*fakeredis.Node).DropConnections, 0},
		"closed":  {(*fakeredis.Node).KillClients, 0},
		"demoted": {(*fakeredis.Node).Demote, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := fakeredis.NewNet()
			server := network.Start(t, address)
			conns := pool{newClient(t, network, redis.Options{}), new(sync.WaitGroup), "a"}
			mustPipeline(t, conns.client, "PING")
			c.fault(server)
			_ = conns.probe(t.Context(), 1, time.Second, conns.masterProbe())
			require.Equal(t, "idle connections after a probe of a "+name+" one", conns.idle(), c.idle)
		})
	}
}

// After many failed dials, a client fails for a while although its server is back, and then recovers by itself.
func TestUndocumented_RepeatedDialError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		server := network.Start(t, address)
		// A pool repeats the error after as many failures as its size, whose default depends on the processors.
		client := newClient(t, network, redis.Options{PoolSize: redis.DefaultPipelinePoolSize})
		ping := func() error {
			_, err := execOnce(t.Context(), client, [][]string{{"PING"}})
			return err
		}
		server.Kill()
		for range 2 * redis.DefaultPipelinePoolSize {
			require.Equal(t, "the error of a stopped server is a dial error", link.IsDialError(ping()), true)
		}
		synctest.Wait()
		server.Start()
		require.Equal(t, "the error just after the start is a dial error", link.IsDialError(ping()), true)
		faketime.Advance(time.Second)
		require.NoError(t, ping())
	})
}

// A client that sets no deadlines is told from one whose deadlines are infinite.
func TestUndocumented_NoDeadlines(t *testing.T) {
	for timeout, want := range map[time.Duration]bool{-2: true, -1: false, 0: false} {
		client := newClient(t, fakeredis.NewNet(), redis.Options{ReadTimeout: timeout})
		require.Equal(t, fmt.Sprintf("SetsNoDeadlines for %d", timeout), link.SetsNoDeadlines(client), want)
	}
}

// A subscriber keeps its connection through silence that exceeds the client's ReadTimeout, and replaces it
// after a malformed message.
func TestUndocumented_Subscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		server := network.Start(t, address)
		client := newClient(t, network, redis.Options{ReadTimeout: 100 * time.Millisecond})
		ctx, cancel := context.WithCancel(t.Context())
		subscriber := link.NewSubscriber(ctx, new(atomic.Bool), func(context.Context) (redis.UniversalClient, error) {
			return client, nil
		})
		defer subscriber.Wait()
		defer cancel()
		var established atomic.Int32
		subscriber.Subscribe(map[string]link.Notify{"a": func(string, bool) { established.Add(1) }})
		faketime.Advance(time.Minute)
		require.Equal(t, "subscriptions after silence", established.Load(), 1)

		var sent atomic.Bool
		server.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "PING" && !sent.Swap(true) {
				a.Reply = "*1\r\n:1\r\n"
			}
			return a
		})
		faketime.Advance(time.Minute)
		require.Equal(t, "subscriptions after a malformed message", established.Load(), 2)
	})
}

// A client calls Args equally often for each command, on a new connection and on one from its pool.
// mayBeConnecting relies on that.
func TestUndocumented_ArgsCalls(t *testing.T) {
	for name, connect := range map[string]func(*testing.T, *fakeredis.Net) redis.Cmdable{
		"single": func(t *testing.T, network *fakeredis.Net) redis.Cmdable {
			network.Start(t, address)
			return newClient(t, network, redis.Options{})
		},
		"cluster": func(t *testing.T, network *fakeredis.Net) redis.Cmdable {
			return newClusterRoute(t, network, network.StartCluster(t, 2)).client
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := connect(t, fakeredis.NewNet())
				argsCalls := func(key string) int32 {
					cmd, pipe := newScriptCmd(t.Context(), key), client.Pipeline()
					require.NoError(t, pipe.Process(t.Context(), cmd))
					_, err := pipe.Exec(t.Context())
					require.NoError(t, err)
					return cmd.argsCallsAtReply.Load()
				}
				first := argsCalls("a")
				require.Between(t, "calls for the first command", first, 1, math.MaxInt32)
				for _, key := range []string{"a", "b", "c"} {
					require.Equal(t, "calls for a later command with the key "+key, argsCalls(key), first)
				}
				faketime.Advance(time.Hour) // the pool's connections expire
				require.Equal(t, "calls after an idle hour", argsCalls("a"), first)
			})
		})
	}
}

// A server that speaks another protocol is reported as misconfigured.
func TestUndocumented_NotRedis(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		network.Start(t, address).OnCommand(func(fakeredis.Command) fakeredis.Action {
			return fakeredis.Action{Reply: "HTTP/1.1 400 Bad Request\r\n"}
		})
		_, err := execOnce(t.Context(), newClient(t, network, redis.Options{}), [][]string{{"PING"}})
		fault := require.ErrorAs[*link.Fault](t, new(link.Config).Explain(err))
		require.Equal(t, "the fault is about the protocol", strings.HasPrefix(fault.Problem, "is not a Redis server"), true)
	})
}

// An errorRecorder is a Limiter and a hook that keeps the errors that they get for the last pipeline.
type errorRecorder struct {
	dialCounter
	reported, returned, stored error
}

func (*errorRecorder) Allow() error { return nil }

func (r *errorRecorder) ReportResult(err error) { r.reported = err }

func (r *errorRecorder) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		r.returned = next(ctx, cmds)
		r.stored = cmds[0].Err()
		return r.returned
	}
}

// A failover client reports the nil replies of its Sentinels in an error that is told apart from a server's.
func TestUndocumented_UnknownMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		network.StartSentinel(t, "10.0.1.1:26379", "")
		client := redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: fakeredis.MasterName, SentinelAddrs: []string{"10.0.1.1:26379"},
			Dialer: network.DialContext, Protocol: 2,
		})
		defer func() { _ = client.Close() }()
		err := queryMaster(t.Context(), client)
		require.ErrorIs(t, err, redis.Nil)
		require.Equal(t, "isUnknownMaster of "+err.Error(), isUnknownMaster(err), true)
		require.Equal(t, "isUnknownMaster of a wrapped reply", isUnknownMaster(fmt.Errorf("hook: %w", redis.Nil)), false)
	})
}

// A hook can call Val and Result by reflection on a probe, as on any command of go-redis.
func TestProbeCmd_Reflection(t *testing.T) {
	cmd := redis.NewCmd(t.Context())
	cmd.SetVal("reply")
	for _, inner := range []valueCmd{cmd, &onceCmd{Cmd: cmd}} {
		probe := reflect.ValueOf(wrapProbe(pool{key: "a"}.write(), inner))
		require.Equal(t, "the kind", probe.Kind(), reflect.Pointer)
		for _, method := range []string{"Val", "Result"} {
			require.Equal(t, method, probe.MethodByName(method).Call(nil)[0].Interface(), any("reply"))
		}
	}
}

// A Limiter and a hook see no error in the expected replies to a probe. They see every other error, and the
// same errors of another command.
func TestUndocumented_ProbeErrors(t *testing.T) {
	const notInteger, denied = "ERR value is not an integer or out of range", "NOPERM No permissions to access a key"
	probe := pool{key: "a"}.write()
	for name, exec := range map[string]func(context.Context, redis.Cmdable, [][]string) ([]link.Reply, error){
		"execOnce": execOnce, "tryExecOn": tryExecOn,
	} {
		for _, c := range []struct {
			command []string
			reply   string
			isError bool
		}{
			{probe, notInteger, false},
			{probe, denied, false},
			{probe, "READONLY You can't write against a read only replica.", true},
			{probe, "MOVED 15495 10.0.0.2:6379", true},
			{probe, "MISCONF Errors writing to the AOF file", true},
			{[]string{"INCR", probeTTL}, notInteger, true},
			{[]string{"PEXPIRE", "a", "1000"}, denied, true},
		} {
			synctest.Test(t, func(t *testing.T) {
				network := fakeredis.NewNet()
				network.Start(t, address).FailWith(strings.ToLower(c.command[0]), c.reply)
				seen := new(errorRecorder)
				client := newClient(t, network, redis.Options{Limiter: seen})
				client.AddHook(seen)
				replies, err := exec(t.Context(), client, [][]string{c.command})
				require.NoError(t, err)
				call := fmt.Sprintf("%s of %q with the reply %q: ", name, c.command, c.reply)
				require.Equal(t, call+"the text", string(replies[0].Text), c.reply)
				require.Equal(t, call+"the caller gets an error", replies[0].Kind == link.KindError, c.isError)
				require.Equal(t, call+"the Limiter gets an error", seen.reported != nil, c.isError)
				require.Equal(t, call+"the hook gets an error", seen.returned != nil, c.isError)
				require.Equal(t, call+"the command has an error", seen.stored != nil, c.isError)
			})
		}
	}
}

// A nil reply can be told from a redis.Nil that a client has got while connecting.
func TestUndocumented_NilReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakeredis.NewNet()
		network.Start(t, address)
		get := [][]string{{"GET", "a"}}
		replies, err := execOnce(t.Context(), newClient(t, network, redis.Options{}), get)
		require.NoError(t, err)
		require.Equal(t, "IsNil", replies[0].IsNil(), true)
		failing := redis.Options{OnConnect: func(context.Context, *redis.Conn) error { return redis.Nil }}
		_, err = execOnce(t.Context(), newClient(t, network, failing), get)
		require.ErrorIs(t, err, errNilOnConnect)
	})
}
