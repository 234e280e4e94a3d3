package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// overwritten replaces the text of a request's strings. The library never produces it.
const overwritten = "^^^"

// A request lends strings and a context to one call, and reuses them afterwards, as a web framework does.
type request struct {
	t       *testing.T
	ctx     context.Context
	m       *redlock.Manager
	lock    *redlock.Lock // on "held", for the calls that need one
	work    job
	buffers [][]byte
	ended   atomic.Bool
	uses    atomic.Int64 // of the context, before the end
}

// lend returns text in memory that end overwrites.
func (r *request) lend(text string) string {
	buffer := []byte(text)
	r.buffers = append(r.buffers, buffer)
	return unsafe.String(&buffer[0], len(buffer))
}

func (r *request) end() {
	r.ended.Store(true)
	for _, buffer := range r.buffers {
		copy(buffer, strings.Repeat(overwritten, len(buffer)))
	}
}

func (r *request) use() context.Context {
	if r.ended.Load() {
		r.t.Errorf("the context is used after the call:\n%s", debug.Stack())
	}
	r.uses.Add(1)
	return r.ctx
}

// Done is slow if another goroutine than the test's cancels a derived context, so that it loses the race with
// the return of the call.
func (r *request) Done() <-chan struct{} {
	if stack := string(debug.Stack()); strings.Contains(stack, ").cancel(") && !strings.Contains(stack, "tRunner") {
		faketime.Sleep(5 * time.Second)
	}
	return r.use().Done()
}

func (r *request) Deadline() (time.Time, bool) { return r.use().Deadline() }
func (r *request) Err() error                  { return r.use().Err() }
func (r *request) Value(key any) any           { return r.use().Value(key) }

func (r *request) name() string { return r.lend("name") }

func (r *request) names() []string { return []string{r.lend("first"), r.name()} }

var briefWait = redlock.WithWait(300 * time.Millisecond)

func results(all ...any) []any { return all }

// publicCalls return what each call has handed out.
var publicCalls = map[string]func(r *request) []any{
	"Lock":    func(r *request) []any { return results(r.m.Lock(r, r.name(), briefWait)) },
	"TryLock": func(r *request) []any { return results(r.m.TryLock(r, r.name())) },
	"Do":      func(r *request) []any { return results(r.m.Do(r, r.name(), r.work, briefWait)) },
	"WithShared": func(r *request) []any {
		return results(r.m.Do(r, r.name(), r.work, briefWait, redlock.WithShared()))
	},
	"WithToken": func(r *request) []any {
		return results(r.m.Lock(r, r.name(), briefWait, redlock.WithToken(r.lend("token")), redlock.WithAutoRenew()))
	},
	"options for later": func(r *request) []any {
		token, note := redlock.WithToken(r.lend("token")), redlock.WithOwnerNote(r.lend("note"))
		r.end()
		return append(results(r.m.TryLock(r.t.Context(), "a", token)), results(r.m.TryLock(r.t.Context(), "b", note))...)
	},
	"Resume": func(r *request) []any {
		return results(r.m.Resume(r, r.lend("detached"), r.lend("token"), redlock.WithAutoRenew()))
	},
	"Extend":   func(r *request) []any { return results(r.lock.Extend(r, 0)) },
	"ExtendBy": func(r *request) []any { return results(r.lock.ExtendBy(r, time.Second)) },
	"IsHeld":   func(r *request) []any { return results(r.lock.IsHeld(r)) },
	"Context and Unlock": func(r *request) []any {
		r.lock.Context(r)
		return results(r.lock.Unlock(r))
	},
	"Context after Unlock": func(r *request) []any {
		err := r.lock.Unlock(r)
		r.lock.Context(r)
		return results(err)
	},
	"IsLocked":       func(r *request) []any { return results(r.m.IsLocked(r, r.name())) },
	"Inspect":        func(r *request) []any { return results(r.m.Inspect(r, r.name())) },
	"List":           func(r *request) []any { return results(r.m.List(r, r.name())) },
	"ListAll":        func(r *request) []any { return results(r.m.ListAll(r, r.name())) },
	"ForceUnlock":    func(r *request) []any { return results(r.m.ForceUnlock(r, r.name())) },
	"ForceUnlockAll": func(r *request) []any { return results(r.m.ForceUnlockAll(r, r.name())) },
	"ForEachMaster": func(r *request) []any {
		return results(r.m.ForEachMaster(r, func(string, redis.UniversalClient) error { return nil }))
	},
	"Ping":  func(r *request) []any { return results(r.m.Ping(r)) },
	"Admit": func(r *request) []any { return results(r.m.Admit(r)) },
	"Close": func(r *request) []any { return results(r.m.Close(r)) },

	"LockAll": func(r *request) []any {
		g, err := recipes.LockAll(r, r.m, r.names(), briefWait)
		return results(g.Locks(), err)
	},
	"DoAll": func(r *request) []any {
		first := func(ctx context.Context, g *recipes.Group) error { return r.work(ctx, g.Locks()[0]) }
		return results(recipes.DoAll(r, r.m, r.names(), first, briefWait))
	},
	"LockAll with a loss in the wait": func(r *request) []any {
		g, err := recipes.LockAll(r, r.m, []string{r.lend("first"), r.lend("held")}, redlock.WithMaxHold(time.Second))
		return results(g.Locks(), err)
	},
	"Semaphore.Acquire": func(r *request) []any {
		s, _ := recipes.NewSemaphore(r.m, r.name(), 1)
		return results(s.Acquire(r, briefWait))
	},
	"Semaphore.Do": func(r *request) []any {
		s, _ := recipes.NewSemaphore(r.m, r.name(), 1)
		return results(s.Do(r, r.work, briefWait))
	},
	"Election.Run": func(r *request) []any {
		e := recipes.NewElection(r.m, r.name())
		time.AfterFunc(8*time.Second, e.Resign)
		time.AfterFunc(8*time.Second+roundTrip, func() { _ = r.m.Close(context.Background()) })
		return results(e.Run(r, r.work))
	},
	"Election.Leader": func(r *request) []any { return results(recipes.NewElection(r.m, r.name()).Leader(r)) },
	"Job": func(r *request) []any {
		return results(recipes.Job{Manager: r.m, Name: r.name(), Retention: time.Minute}.RunKey(r, r.lend("key"), r.work))
	},
	"Once": func(r *request) []any {
		return results(recipes.Once{Manager: r.m, Name: r.name(), Period: time.Minute}.Run(r, r.work, briefWait))
	},
}

// situations begin just before the call.
var situations = map[string]func(*network, *request){
	"healthy": func(*network, *request) {},
	"slow node": func(n *network, r *request) {
		n.nodes[2].SetDelay(100*time.Millisecond, 100*time.Millisecond)
	},
	"deadline in a scan": func(n *network, r *request) {
		r.ctx = timeout(n.t, 100*time.Millisecond)
		n.each(func(node *fakeredis.Node) {
			node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
				if c.Name == "SCAN" || c.Name == "EVAL" {
					a.Delay = time.Second
				}
				return a
			})
		})
	},
	"outage": func(n *network, _ *request) {
		n.each((*fakeredis.Node).Pause)
		time.AfterFunc(7*time.Second, func() { n.each((*fakeredis.Node).Resume) })
	},
	"contention": func(n *network, _ *request) {
		n.hold("name")
		n.hold("name:0")
	},
	"lost lock": func(n *network, r *request) {
		r.work = func(ctx context.Context, lock *redlock.Lock) error {
			faketime.Sleep(5 * roundTrip)
			n.each(func(node *fakeredis.Node) { node.Do("DEL", lock.Resource()) })
			<-ctx.Done()
			return ctx.Err()
		}
	},
	"lost release": func(n *network, r *request) {
		r.work = func(context.Context, *redlock.Lock) error {
			n.nodes[2].Kill()
			time.AfterFunc(time.Second, n.nodes[2].Start)
			return nil
		}
	},
}

// When a call has returned, the library no longer uses the strings and the context that it was given.
func TestArguments_Reused(t *testing.T) {
	t.Parallel()
	for callName, call := range publicCalls {
		for transport, onClients := range map[string]bool{"address": false, "client": true} {
			t.Run(callName+"/"+transport, func(t *testing.T) {
				t.Parallel()
				simulateEach(t, situations, func(t *testing.T, n *network, begin func(*network, *request)) {
					out := &output{}
					r := &request{t: t, ctx: t.Context(), work: work(5 * roundTrip)}
					r.m = n.observedManager(out, onClients)
					r.prepare()
					begin(n, r)
					handedOut := call(r)
					r.end()
					faketime.Advance(15 * time.Second)
					_ = r.m.Close(t.Context())

					out.add(handedOut...)
					n.each(func(node *fakeredis.Node) { out.add(node.Commands()) })
					out.wantIntact(t)
					require.Equal(t, "the call has used its context", r.uses.Load() > 0, callName != "options for later")
				})
			})
		}
	}
}

// prepare acquires the locks that some calls need.
func (r *request) prepare() {
	ctx := r.t.Context()
	require.NoError(r.t, r.m.Admit(ctx))
	detached, err := r.m.Lock(ctx, "detached", redlock.WithToken("token"))
	require.NoError(r.t, errors.Join(err, detached.Detach()))
	r.lock, err = r.m.Lock(ctx, "held")
	require.NoError(r.t, err)
}

// observedManager returns a manager whose events and log go to out. It has a restart guard for the sake of Admit.
func (n *network) observedManager(out *output, onClients bool) *redlock.Manager {
	cfg := redlock.Config{RestartGuard: time.Hour}
	for _, node := range n.nodes {
		if !onClients {
			cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: node.Address(), Dialer: n.net.DialContext})
			continue
		}
		client := n.newClient(n.net.NewHost(), node)
		client.AddHook(tracer{})
		cfg.Nodes = append(cfg.Nodes, redlock.Client(client))
	}
	keep := func(e redlock.LockEvent) { out.add(e.Resource, e.Err) }
	hooks := redlock.Hooks{Acquired: keep, Refused: keep, Waited: keep, Extended: keep, Released: keep, Lost: keep}
	m, err := redlock.New(cfg, redlock.WithHooks(hooks), redlock.WithLogger(slog.New(slog.NewTextHandler(out, nil))))
	require.NoError(n.t, err)
	n.t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

// A tracer is a hook of a client that reads the context after each request.
type tracer struct{}

func (tracer) DialHook(next redis.DialHook) redis.DialHook { return next }

func (tracer) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		defer readContext(ctx)
		return next(ctx, cmd)
	}
}

func (tracer) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		defer readContext(ctx)
		return next(ctx, cmds)
	}
}

func readContext(ctx context.Context) {
	ctx.Value(tracer{})
	ctx.Deadline()
}

// An output collects what the library hands out, to be read when the request's memory has been overwritten.
type output struct {
	mu     sync.Mutex
	values []any
}

func (o *output) add(values ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.values = append(o.values, values...)
}

func (o *output) Write(line []byte) (int, error) {
	o.add(string(line))
	return len(line), nil
}

func (o *output) wantIntact(t *testing.T) {
	t.Helper()
	for _, value := range o.values {
		text := fmt.Sprintf("%+v", value)
		if lock, ok := value.(*redlock.Lock); ok {
			text += lock.Token()
		}
		if err, ok := value.(error); ok {
			if votes, voted := errors.AsType[*redlock.QuorumError](err); voted {
				text += votes.Resource
			}
		}
		if at := strings.Index(text, overwritten); at >= 0 {
			t.Fatalf("a %T has the caller's memory: %.100s", value, text[max(at-50, 0):])
		}
	}
}
