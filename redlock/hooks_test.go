package redlock_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A hookRecorder records each call of a hook as its kind and the name of the resource or node.
type hookRecorder struct {
	mu     sync.Mutex
	events []string
	locks  map[string]redlock.LockEvent // the last one of each kind
	nodes  map[string]redlock.NodeEvent
}

func (o *hookRecorder) hooks() redlock.Hooks {
	o.locks, o.nodes = make(map[string]redlock.LockEvent), make(map[string]redlock.NodeEvent)
	lock := func(kind string) func(redlock.LockEvent) {
		return func(e redlock.LockEvent) {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.events = append(o.events, kind+" "+e.Resource)
			o.locks[kind] = e
		}
	}
	node := func(kind string) func(redlock.NodeEvent) {
		return func(e redlock.NodeEvent) {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.events = append(o.events, kind+" "+e.Node)
			o.nodes[kind] = e
		}
	}
	return redlock.Hooks{
		Acquired: lock("acquired"), Refused: lock("refused"), Waited: lock("waited"), Extended: lock("extended"),
		Released: lock("released"), Renewed: lock("renewed"), Lost: lock("lost"),
		NodeUp: node("up"), NodeDown: node("down"), NodeRejected: node("rejected"),
	}
}

// drain waits for the queued hooks, and returns the events since its last call.
func (o *hookRecorder) drain() []string {
	synctest.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	events := o.events
	o.events = nil
	return events
}

func (o *hookRecorder) requireEvents(t *testing.T, events ...string) {
	t.Helper()
	if got := o.drain(); !slices.Equal(got, events) {
		t.Fatalf("events = %q, want %q", got, events)
	}
}

// slowLog is a handler that takes 15 seconds for a line.
type slowLog struct{ slog.Handler }

func (slowLog) Enabled(context.Context, slog.Level) bool { return true }

func (slowLog) Handle(context.Context, slog.Record) error {
	faketime.Sleep(15 * time.Second)
	return nil
}

// Each call is reported once, with its context, duration and error. Calls with invalid arguments are
// not.
func TestHooks_Calls(t *testing.T) {
	t.Parallel()
	var o hookRecorder
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		r.SetRoundTrip(rig.RTT)
		o.requireEvents(t, "up 10.0.0.1:6379")
		type key struct{}
		ctx := context.WithValue(t.Context(), key{}, "of the call")
		lock, err := r.TryLock(ctx, "a", redlock.WithCarry("mine"))
		require.NoError(t, err)
		o.requireEvents(t, "acquired a")
		e := o.locks["acquired"]
		require.Equal(t, "Context.Value", e.Context.Value(key{}), "of the call")
		require.Equal(t, "Carry", e.Carry, "mine")
		require.Equal(t, "Duration", e.Duration, rig.RTT)
		require.Equal(t, "Held", e.Held, 0)
		require.NoError(t, e.Err)
		_, err = r.TryLock(ctx, "a")
		o.requireEvents(t, "refused a")
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.Equal(t, "Err of Refused", o.locks["refused"].Err, err)
		faketime.Advance(time.Second)
		_ = lock.Extend(ctx, 0)
		_ = lock.ExtendBy(ctx, time.Second)
		o.requireEvents(t, "extended a", "extended a")
		_ = lock.Unlock(ctx)
		_ = lock.Unlock(ctx)
		o.requireEvents(t, "released a")
		e = o.locks["released"]
		require.Equal(t, "Duration", e.Duration, rig.RTT)
		require.Between(t, "Held", e.Held, time.Second, 2*time.Second)
		require.Equal(t, "Carry", e.Carry, "mine")
		require.NoError(t, e.Err)
		_ = r.Do(ctx, "b", func(context.Context, *redlock.Lock) error { o.requireEvents(t, "acquired b"); return nil })
		o.requireEvents(t, "released b")
		_, _ = r.TryLock(ctx, "") // arguments that are refused
		_ = r.Unlock(ctx, nil)
		_ = r.Close(ctx)
		_, _ = r.TryLock(ctx, "a")
		o.requireEvents(t)
	}, redlock.WithHooks(o.hooks()))
}

// The events of a lock have its fencing token.
func TestHooks_Fence(t *testing.T) {
	t.Parallel()
	var fences []uint64
	record := func(e redlock.LockEvent) { fences = append(fences, e.Fence) }
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a", redlock.WithFence())
		require.NoError(t, lock.Extend(t.Context(), 0))
		r.MustUnlock(lock)
		if want := lock.Fence(); want == 0 || !slices.Equal(fences, []uint64{want, want, want}) {
			t.Errorf("fencing tokens of the events = %d, want %d three times", fences, want)
		}
	}, redlock.WithHooks(redlock.Hooks{Acquired: record, Extended: record, Released: record}))
}

// Renewals, lost locks and nodes that go down or come up are reported.
func TestHooks_Background(t *testing.T) {
	t.Parallel()
	var o hookRecorder
	rig.Bubble(t, 1, redlock.Config{TTL: 3 * time.Second}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a", redlock.WithAutoRenew())
		faketime.Advance(time.Minute)
		require.Between(t, "Held", o.locks["renewed"].Held, 58*time.Second, time.Minute)
		require.NoError(t, o.locks["renewed"].Err)
		r.Nodes[0].KillClients() // it is connected again at once
		faketime.Advance(time.Second)
		o.drain()
		r.Nodes[0].Kill()
		faketime.Advance(time.Minute)
		events := o.drain()
		err := o.locks["renewed"].Err
		if !errors.Is(err, redlock.ErrNoQuorum) || !strings.HasPrefix(err.Error(), `redlock: renew "a": `) {
			t.Errorf("Err of Renewed = %v, want ErrNoQuorum from renew", err)
		}
		events = slices.DeleteFunc(events, func(e string) bool { return e == "renewed a" })
		e, want := o.nodes["down"], []string{"down 10.0.0.1:6379", "lost a"}
		if !slices.Equal(events, want) || e.Duration < time.Minute || e.Err == nil {
			t.Errorf("events = %q with %+v, want %q with an error after a minute up", events, e, want)
		}
		r.Nodes[0].Start()
		faketime.Advance(2 * time.Second)
		o.requireEvents(t, "up 10.0.0.1:6379")
		require.Between(t, "Duration of the outage", o.nodes["up"].Duration, 58*time.Second, 62*time.Second)
		require.NoError(t, o.nodes["up"].Err)
	}, redlock.WithHooks(o.hooks()))
}

// Each acquired lock is reported as released or lost exactly once.
func TestHooks_OneEndPerLock(t *testing.T) {
	t.Parallel()
	var o hookRecorder
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		unlocked := r.MustLock(r.Manager, "unlocked")
		r.MustLock(r.Manager, "expired", redlock.WithTTL(time.Second))
		stolen := r.MustLock(r.Manager, "stolen")
		r.MustLock(r.Manager, "taken again")
		r.MustLock(r.Manager, "closed")
		require.NoError(t, r.MustLock(r.Manager, "detached").Detach())
		undecided := r.MustLock(r.Manager, "undecided")
		rig.Each(r.Nodes, func(node *fakeredis.Node) { node.Do("DEL", "stolen", "taken again") })
		r.MustLock(r.Manager, "taken again")
		_ = stolen.Extend(t.Context(), 0)
		faketime.Advance(2 * time.Second)
		var calls sync.WaitGroup
		for range 10 {
			calls.Go(func() { _ = unlocked.Unlock(t.Context()) })
		}
		calls.Wait()
		rig.Each(r.Nodes[:2], func(node *fakeredis.Node) { node.Stall(true) })
		require.ErrorIs(t, undecided.Unlock(t.Context()), redlock.ErrNoQuorum)
		rig.Each(r.Nodes[:2], func(node *fakeredis.Node) { node.Stall(false) })
		faketime.Advance(time.Second)
		_ = undecided.Unlock(t.Context())
		_ = r.Close(t.Context())
		acquired, ended := make(map[string]int), make(map[string]int)
		for _, event := range o.drain() {
			switch kind, resource, _ := strings.Cut(event, " "); kind {
			case "acquired":
				acquired[resource]++
			case "released", "lost":
				ended[resource]++
			}
		}
		if len(acquired) != 7 || acquired["taken again"] != 2 || !maps.Equal(acquired, ended) {
			t.Errorf("acquired %v and ended %v, want the same 7 resources", acquired, ended)
		}
	}, redlock.WithHooks(o.hooks()))
}

// A hook may call the manager, and close it.
func TestHooks_Reentrant(t *testing.T) {
	t.Parallel()
	var r *rig.Rig
	var errs []error
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, rig *rig.Rig) {
		r = rig
		_, err := r.TryLock(t.Context(), "a")
		require.NoError(t, err)
		if len(errs) != 3 || errs[0] != nil || errs[1] != nil || !errors.Is(errs[2], redlock.ErrClosed) {
			t.Errorf("TryLock, Close and Extend in the hook = %v, want nil, nil and ErrClosed", errs)
		}
	}, redlock.WithHooks(redlock.Hooks{Acquired: func(e redlock.LockEvent) {
		if e.Resource == "b" {
			return
		}
		lock, err := r.TryLock(context.Background(), "b")
		errs = append(errs, err, r.Close(context.Background()), lock.Extend(context.Background(), 0))
	}}))
}

// A hook that blocks delays no other call, renewal or reconnection.
func TestHooks_Blocking(t *testing.T) {
	t.Parallel()
	var release chan struct{} // made in the bubble
	var renewed, acquired int
	hooks := redlock.Hooks{
		Acquired: func(e redlock.LockEvent) {
			acquired++
			if e.Resource == "blocks" {
				<-release
			}
		},
		Renewed: func(redlock.LockEvent) { renewed++; <-release },
	}
	rig.Bubble(t, 3, redlock.Config{TTL: time.Second}, func(t *testing.T, r *rig.Rig) {
		release = make(chan struct{})
		go func() { _, _ = r.TryLock(t.Context(), "blocks") }()
		synctest.Wait()
		var locks []*redlock.Lock
		for _, resource := range []string{"a", "b"} {
			locks = append(locks, r.MustLock(r.Manager, resource, redlock.WithAutoRenew()))
		}
		faketime.Advance(20 * time.Second)
		require.Equal(t, "calls of Acquired", acquired, 3)
		require.Equal(t, "calls of Renewed", renewed, 1)
		for _, n := range r.Nodes { // the one that takes the majority away comes back first
			n.Kill()
			faketime.Advance(time.Second / 2)
			n.Start()
			faketime.Advance(2 * time.Second)
		}
		for _, lock := range locks {
			require.NoError(t, lock.Err())
		}
		close(release)
		synctest.Wait()
		if renewed < 100 {
			t.Errorf("Renewed was called %d times, want at least 100", renewed)
		}
	}, redlock.WithHooks(hooks))
}

// A logger that blocks keeps no node from voting.
func TestHooks_SlowLogger(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		rig.Each(r.Nodes, (*fakeredis.Node).Kill)
		faketime.Advance(100 * time.Millisecond)
		rig.Each(r.Nodes, (*fakeredis.Node).Start)
		faketime.Advance(2 * time.Second)
		r.MustUnlock(r.MustLock(r.Manager, "a"))
		faketime.Advance(2 * time.Minute) // the log is written
	}, redlock.WithLogger(slog.New(slowLog{})))
}

// If Acquired panics, the lock is released and the panic reaches the caller.
func TestHooks_Panic(t *testing.T) {
	t.Parallel()
	broken := redlock.Hooks{Acquired: func(redlock.LockEvent) { panic("in the hook") }}
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		defer func() {
			require.Equal(t, "panic", recover(), "in the hook")
			require.Equal(t, "len(Held)", len(r.Held()), 0)
			synctest.Wait()
			r.RequireKeys("a", 0)
		}()
		_, _ = r.Lock(t.Context(), "a", redlock.WithNoExpiry())
	}, redlock.WithHooks(broken))
}

// Waited follows Acquired or Refused if the call had to wait, and only then.
func TestHooks_Waited(t *testing.T) {
	t.Parallel()
	var o hookRecorder
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Connect()
		o.drain()
		r.SetKeys(2 * time.Second)
		_, err := r.Lock(t.Context(), "a", redlock.WithWait(time.Second))
		require.ErrorIs(t, err, redlock.ErrTaken)
		o.requireEvents(t, "refused a", "waited a")
		require.Equal(t, "Duration", o.locks["waited"].Duration, time.Second)

		_, err = r.Lock(t.Context(), "a")
		require.NoError(t, err)
		o.requireEvents(t, "acquired a", "waited a")

		_, err = r.Lock(t.Context(), "b")
		require.NoError(t, err)
		o.requireEvents(t, "acquired b")
	}, redlock.WithHooks(o.hooks()))
}

// A second WithHooks replaces the first, even the functions that it leaves nil.
func TestHooks_Replaced(t *testing.T) {
	t.Parallel()
	var called []string
	first := redlock.WithHooks(redlock.Hooks{Acquired: func(redlock.LockEvent) { called = append(called, "first") }})
	second := redlock.WithHooks(redlock.Hooks{Released: func(redlock.LockEvent) { called = append(called, "second") }})
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		require.NoError(t, r.Do(t.Context(), "a", rig.NoWork))
		require.Equal(t, "hooks", strings.Join(called, " "), "second")
	}, first, second)
}
