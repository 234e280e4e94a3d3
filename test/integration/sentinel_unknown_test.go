package integration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const unknownMaster = "no Sentinel reports the master"

// An opaqueError wraps errors, and hides their texts.
type opaqueError []error

func (opaqueError) Error() string     { return "the call has failed" }
func (e opaqueError) Unwrap() []error { return e }

// A wrappingHook wraps each error of a client, including a nil reply.
type wrappingHook func(error) error

func (h wrappingHook) wrap(err error) error {
	if err == nil {
		return nil
	}
	return h(err)
}

func (wrappingHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h wrappingHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return h.wrap(next(ctx, cmd)) }
}

func (h wrappingHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			cmd.SetErr(h.wrap(cmd.Err()))
		}
		return h.wrap(err)
	}
}

var wrappingHooks = map[string]wrappingHook{
	"no wrapping": func(err error) error { return err },
	"own text":    func(err error) error { return opaqueError{fmt.Errorf("hook: %w", opaqueError{err})} },
}

// forgetMaster removes the master from all Sentinels, and closes the connections of its clients.
func forgetMaster(ctx context.Context, s *servers.Sentinels) (err error) {
	for _, sentinel := range s.Servers {
		err = errors.Join(err, sentinel.Client.Do(ctx, "SENTINEL", "REMOVE", "leader").Err())
	}
	return errors.Join(err, s.Groups[0].Servers[0].Client.ClientKillByFilter(ctx, "TYPE", "normal").Err())
}

// If the Sentinels of a failover client have forgotten the master, their nil reply is an outage, and does not pass for
// the master's. A wrapped nil reply of the master stays a reply.
func TestSentinel_ForgottenMaster(t *testing.T) {
	t.Parallel()
	for name, hook := range wrappingHooks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			s := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{})
			master := s.Groups[0].Servers[0]
			client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "leader", SentinelAddrs: s.Addrs()})
			client.AddHook(hook)
			m := open(t, borrow(t, client))
			lock := acquire(t, m, "job", redlock.WithTTL(longTTL))
			require.NoError(t, lock.Detach())
			_, err := m.TryLock(ctx, "job")
			require.ErrorIs(t, err, redlock.ErrTaken)

			require.NoError(t, forgetMaster(ctx, s))
			for _, call := range []func() error{
				func() error { _, err := m.Inspect(ctx, "job"); return err },
				func() error { return m.ForceUnlock(ctx, "job") },
				func() error { _, err := m.Resume(ctx, "job", lock.Token()); return err },
			} {
				err := call()
				require.ErrorIs(t, err, redlock.ErrNoQuorum)
				require.ErrorContains(t, err, unknownMaster)
				require.Equal(t, "a ConfigError", errors.As(err, new(*redlock.ConfigError)), false)
			}

			for _, sentinel := range s.Servers {
				require.NoError(t, sentinel.Client.Do(ctx, "SENTINEL", "MONITOR", "leader", loopback.Host, master.Port, 2).Err())
			}
			token := lock.Token()
			require.Eventually(t, func() (err error) {
				lock, err = m.Resume(ctx, "job", token)
				return err
			})
			require.NoError(t, lock.Unlock(ctx))
			state, err := m.Inspect(ctx, "job")
			require.NoError(t, err)
			require.Equal(t, "Locked after Unlock", state.Locked, false)
		})
	}
}

// A mistyped MasterName is blamed on neither the network nor TLS.
func TestSentinel_MistypedMaster(t *testing.T) {
	t.Parallel()
	s := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Master: servers.Options{Young: true}})
	for name, hook := range wrappingHooks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "laeder", SentinelAddrs: s.Addrs()})
			client.AddHook(hook)
			err := open(t, borrow(t, client)).Ping(t.Context()) // go-redis retries for 1.8s, close to the default timeout
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.ErrorContains(t, err, unknownMaster)
		})
	}
}

// A beforeHook calls its function before each command or pipeline, with the name of the first command.
type beforeHook func(name string)

func (beforeHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h beforeHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		h(cmd.Name())
		return next(ctx, cmd)
	}
}

func (h beforeHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		h(cmds[0].Name())
		return next(ctx, cmds)
	}
}

// List has that cause too if the Sentinels forget the master during its scan.
func TestSentinel_ForgottenDuringScan(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"scan", "getrange"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			s := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Master: servers.Options{Young: true}})
			require.NoError(t, s.Groups[0].Servers[0].Client.Set(t.Context(), "job", "token", 0).Err())
			client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "leader", SentinelAddrs: s.Addrs()})
			forget := sync.OnceValue(func() error { return forgetMaster(t.Context(), s) })
			client.AddHook(beforeHook(func(name string) {
				if name == command {
					_ = forget() // checked below
				}
			}))
			_, err := open(t, borrow(t, client)).List(t.Context(), "")
			require.NoError(t, forget())
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.ErrorContains(t, err, unknownMaster)
		})
	}
}
