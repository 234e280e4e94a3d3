package recipes_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

const (
	fourthCallAt = 80 * time.Second
	hungCallTime = 3 * time.Minute // after which a call is canceled, so that it breaks a rule and does not hang the test
)

// An interval is a period, in the time since the first call.
type interval struct{ from, to time.Duration }

func (i interval) contains(t time.Duration) bool { return i.from <= t && t <= i.to }

func (i interval) String() string { return fmt.Sprintf("from %v to %v", i.from, i.to) }

// A matrixRun is one play of a cell. The rules read it when it has ended.
type matrixRun struct {
	matrixCell
	t       *testing.T
	net     *fakeredis.Net
	servers []*fakeredis.Node // of a cluster, the masters
	cluster *rig.Cluster      // nil for other nodes
	start   time.Time
	callers []*matrixCaller
	worked  chan struct{} // closed when the first execution has ended

	struck    interval // the event; empty unless that is an outage
	markSent  bool     // by the first caller, before the event
	status    recipes.Status
	statusErr error

	mu         sync.Mutex // guards executions
	executions []*execution
}

// A matrixCaller is a process, and its one call.
type matrixCaller struct {
	process
	name   string
	ctx    context.Context
	cancel context.CancelFunc

	interval
	execution *execution // nil if it has not called the function
	err       error
}

// An execution is one call of the job's function.
type execution struct {
	interval
	caller     *matrixCaller
	canceledAt time.Duration // 0 unless its context was canceled before its end
	err        error
}

// play rehearses the first call alone, which shows when its round trips are, and then runs the cell.
func (c matrixCell) play(t *testing.T) *matrixRun {
	alone := c.inBubble(t, func(r *matrixRun) {
		r.connect(1)
		r.trigger(r.callers[0])
	})
	require.Equal(t, "runs in the rehearsal", len(alone.executions), 1)
	instant := c.instant(alone.callers[0].interval, alone.executions[0].interval)

	return c.inBubble(t, func(r *matrixRun) {
		r.connect(len(c.delays))
		var running sync.WaitGroup
		defer running.Wait()
		for i, caller := range r.callers {
			running.Go(func() {
				faketime.Sleep(c.delays[i])
				r.trigger(caller)
			})
		}
		if c.moment.followsWork { // the round trips before the work vary, because a client may open a connection
			<-r.worked
		}
		faketime.Sleep(instant)
		r.strike()

		faketime.Sleep(fourthCallAt - r.now())
		fourth := r.addCaller()
		if c.call.keepsStatus() {
			r.status, r.statusErr = c.call.job(fourth.m).Status(fourth.ctx)
		}
		r.trigger(fourth)
	})
}

// inBubble calls f with a new run on the cell's servers.
func (c matrixCell) inBubble(t *testing.T, f func(*matrixRun)) *matrixRun {
	r := &matrixRun{matrixCell: c}
	synctest.Test(t, func(t *testing.T) {
		r.t = t
		r.worked = make(chan struct{})
		r.startServers()
		f(r)
	})
	return r
}

func (r *matrixRun) now() time.Duration { return time.Since(r.start) }

func (r *matrixRun) startServers() {
	if r.nodes.isCluster() {
		r.cluster = rig.NewCluster(r.t, rig.ClusterKind{})
		r.net = r.cluster.Net
		for _, shard := range r.cluster.Shards() {
			r.servers = append(r.servers, shard.Master())
		}
	} else {
		r.t.Cleanup(func() { faketime.Sleep(10 * time.Second) }) // go-redis does not wait for its background dials
		r.net = fakeredis.NewNet()
		for i := range r.nodes.servers {
			r.servers = append(r.servers, r.net.Start(r.t, rig.NodeAddress(i)))
		}
	}
	for _, server := range r.servers {
		server.SetDelay(roundTrip/2, roundTrip/2)
	}
}

// connect adds callers whose managers are connected, and starts the clock.
func (r *matrixRun) connect(callers int) {
	for range callers {
		require.NoError(r.t, r.addCaller().m.Ping(r.t.Context()))
	}
	faketime.Sleep(time.Second) // Ping needs only a majority
	r.start = time.Now()
}

func (r *matrixRun) addCaller() *matrixCaller {
	c := &matrixCaller{name: fmt.Sprint("caller", len(r.callers)+1)}
	c.ctx, c.cancel = context.WithCancel(r.t.Context())
	c.host = r.net.NewHost()
	var err error
	c.m, err = redlock.New(redlock.Config{Nodes: r.nodesVia(rig.DialFrom(c.host)), Owner: c.name})
	require.NoError(r.t, err)
	r.t.Cleanup(func() { c.m.Close(context.Background()) })
	r.callers = append(r.callers, c)
	return c
}

func (r *matrixRun) nodesVia(dial rig.Dialer) (nodes []redlock.Node) {
	switch {
	case r.nodes.isCluster() && r.nodes.onClients:
		return []redlock.Node{redlock.Client(r.cluster.NewClient(redis.ClusterOptions{Dialer: dial}))}
	case r.nodes.isCluster():
		return []redlock.Node{{Cluster: r.cluster.Seeds, Dialer: dial}}
	}
	for _, server := range r.servers {
		node := redlock.Node{Host: server.Address(), Dialer: dial}
		if r.nodes.onClients {
			client := redis.NewClient(&redis.Options{
				Addr: server.Address(), Dialer: dial,
				MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
			})
			r.t.Cleanup(func() { client.Close() })
			node = redlock.Client(client)
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// trigger makes the call of c, and records it.
func (r *matrixRun) trigger(c *matrixCaller) {
	defer time.AfterFunc(hungCallTime, c.cancel).Stop()
	c.from = r.now()
	_, c.err = r.call.trigger(c.ctx, c.m, r.start, func(ctx context.Context, _ *redlock.Lock) error {
		return r.execute(ctx, c)
	})
	c.to = r.now()
}

// execute does the work for c, and records it.
func (r *matrixRun) execute(ctx context.Context, c *matrixCaller) error {
	e := &execution{caller: c}
	e.from = r.now()
	c.execution = e
	r.mu.Lock()
	r.executions = append(r.executions, e)
	first := len(r.executions) == 1
	r.mu.Unlock()
	if first {
		defer close(r.worked)
	}

	canceled := make(chan time.Duration, 1)
	stop := context.AfterFunc(ctx, func() { canceled <- r.now() })
	e.err = r.work.do(ctx, first)
	e.to = r.now()
	if !stop() {
		e.canceledAt = <-canceled
	}
	return e.err
}

// strike lets the event happen, and returns when it is over.
func (r *matrixRun) strike() {
	r.markSent = slices.ContainsFunc(r.servers, r.callers[0].hasSentMark)
	r.struck = interval{r.now(), r.now()}
	r.event.begin(r)
	if r.event.end != nil {
		faketime.Sleep(r.length)
		r.event.end(r)
		r.struck.to = r.now()
	}
}

// hasSentMark reports whether a token with c's name and the note of a mark has reached a server, or is on the way.
func (c *matrixCaller) hasSentMark(server *fakeredis.Node) bool {
	owner := c.name + " (" + recipes.MarkNote + ")"
	hasOwner := func(cmd fakeredis.Command) bool { return strings.Contains(strings.Join(cmd.Args, " "), owner) }
	return server.InFlight(owner) || slices.ContainsFunc(server.Commands(), hasOwner)
}

// String returns what has happened.
func (r *matrixRun) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%s %v\n", r.event.name, r.struck)
	for _, c := range r.callers {
		fmt.Fprintf(&text, "%s called %v: %v\n", c.name, c.interval, c.err)
		if e := c.execution; e != nil {
			fmt.Fprintf(&text, "\tand worked %v: %v\n", e.interval, e.err)
		}
	}
	last := r.status.LastRun
	fmt.Fprintf(&text, "status: %q by %q, %d failures: %v",
		last.State, last.Owner, r.status.ConsecutiveFailures, r.statusErr)
	return text.String()
}
