package transport_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// breakerPeriod is how long a breaker refuses all calls after a failure.
const breakerPeriod = 3 * time.Second

var errBreakerOpen = errors.New("circuit breaker is open")

// A breaker is a circuit breaker that opens at its first failure. After breakerPeriod it allows one trial
// call, and closes if that succeeds. It is a redis.Limiter and a redis.Hook.
type breaker struct {
	ignoresReplies bool // else every error reply but redis.Nil is a failure

	mu       sync.Mutex // guards the fields below
	failure  error      // the error that opened it; nil while it is closed
	openedAt time.Time
	onTrial  bool
}

func (b *breaker) isFailure(err error) bool {
	if _, isReply := errors.AsType[redis.Error](err); isReply && b.ignoresReplies {
		return false
	}
	return err != nil && !errors.Is(err, redis.Nil)
}

func (b *breaker) Allow() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failure == nil {
		return nil
	}
	if b.onTrial || time.Since(b.openedAt) < breakerPeriod {
		return errBreakerOpen
	}
	b.onTrial = true
	return nil
}

func (b *breaker) ReportResult(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failure != nil && !b.onTrial { // the call began before the breaker opened
		return
	}
	b.onTrial = false
	b.failure = nil
	if b.isFailure(err) {
		b.failure = err
		b.openedAt = time.Now()
	}
}

// err returns nil if the breaker is closed.
func (b *breaker) err() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failure == nil {
		return nil
	}
	return fmt.Errorf("%w because of %w", errBreakerOpen, b.failure)
}

// call runs next if the breaker allows it. The call fails if next or any of cmds does.
func (b *breaker) call(cmds []redis.Cmder, next func() error) error {
	if name := cmds[0].Name(); name == "hello" || name == "client" { // go-redis is connecting for another call
		return next()
	}
	if err := b.Allow(); err != nil {
		return err
	}
	err := next()
	failure := err
	for _, cmd := range cmds {
		if b.isFailure(cmd.Err()) {
			failure = cmd.Err()
		}
	}
	b.ReportResult(failure)
	return err
}

func (*breaker) DialHook(next redis.DialHook) redis.DialHook { return next }

func (b *breaker) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return b.call([]redis.Cmder{cmd}, func() error { return next(ctx, cmd) })
	}
}

func (b *breaker) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return rig.PipelineHook(b.call).ProcessPipelineHook(next)
}

// A breakerSetup is a way in which an application has a breaker.
type breakerSetup struct {
	hook   bool // else it is the Limiter
	opaque bool // a wrapper hides the client, so that all probes use the pool
	denied bool // the ACL covers the locks, but not the probe's key
}

var breakerSetups = map[string]breakerSetup{
	"limiter":               {},
	"limiter NOPERM":        {denied: true},
	"limiter opaque":        {opaque: true},
	"limiter opaque NOPERM": {opaque: true, denied: true},
	"hook":                  {hook: true},
	"hook NOPERM":           {hook: true, denied: true},
	"hook opaque":           {hook: true, opaque: true},
	"hook opaque NOPERM":    {hook: true, opaque: true, denied: true},
}

// use replaces the rig's manager with one on a client that has b.
func (s breakerSetup) use(r *rig.Rig, b *breaker) *redis.Client {
	if s.denied {
		r.Nodes[0].SetACL("+@all", "&*", "~*job*")
	}
	var client *redis.Client
	if s.hook {
		client = r.NewClient(redis.Options{})
		client.AddHook(b)
	} else {
		client = r.NewClient(redis.Options{Limiter: b})
	}
	var given redis.UniversalClient = client
	if s.opaque {
		given = struct{ redis.UniversalClient }{client}
	}
	r.Manager = r.NewManager(rig.OnClient(given))
	return client
}

// After an outage, the manager's probes do not keep a circuit breaker open, for locks or for the application.
func TestClient_BreakerCloses(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, breakerSetups, func(t *testing.T, r *rig.Rig, setup breakerSetup) {
		b := new(breaker)
		client := setup.use(r, b)
		r.SetRoundTrip(rig.RTT)
		require.NoError(t, r.Do(t.Context(), "job", rig.NoWork))

		r.Nodes[0].Kill()
		require.ErrorIs(t, r.Do(t.Context(), "job", rig.NoWork), redlock.ErrNoQuorum)
		require.ErrorIs(t, b.err(), errBreakerOpen)
		r.Nodes[0].Start()
		faketime.Advance(3 * breakerPeriod)

		for range 10 {
			require.NoError(t, b.err())
			require.NoError(t, r.Do(t.Context(), "job", rig.NoWork))
			require.NoError(t, client.Set(t.Context(), "data of a job", 1, 0).Err())
			faketime.Advance(time.Second)
		}
		probed := rig.CountCommands(r.Nodes[0], "PEXPIRE") > 0
		require.Equal(t, "the node has executed a probe", probed, !setup.denied)
	})
}

// A breaker that ignores error replies, as the comment of Client advises, stays closed while the server lacks
// scripts, and while a user without channels waits for a lock.
func TestClient_BreakerIgnoresReplies(t *testing.T) {
	t.Parallel()
	setups := map[string]breakerSetup{"limiter": {}, "hook": {hook: true}}
	rig.ForEachCase(t, 1, redlock.Config{}, setups, func(t *testing.T, r *rig.Rig, setup breakerSetup) {
		r.Nodes[0].SetACL("+@all", "~*")
		b := &breaker{ignoresReplies: true}
		writer := r.NewManager(rig.OnClient(setup.use(r, b)))
		r.Connect()
		r.Nodes[0].ScriptFlush()
		reader := r.MustLock(r.Manager, "job", redlock.WithShared())
		won := r.LockAsync(writer, "job")
		faketime.Advance(time.Second)
		r.MustUnlock(reader)
		r.MustUnlock(require.Receive(t, "the writer's lock", won))
		b.mu.Lock()
		defer b.mu.Unlock()
		require.Equal(t, "the breaker has opened", !b.openedAt.IsZero(), false)
	})
}
