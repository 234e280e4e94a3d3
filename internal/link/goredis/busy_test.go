package goredis

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// A pipeline gains time while its client connects, and no more once it is written, whoever else reads its arguments.
// The test calls extendTimeout itself, because a tick has no delay in fake time.
func TestExtendTimeout(t *testing.T) {
	hooks := map[string]argsHook{"no hook": {}, "hook before": {before: true}, "hook after": {after: true}}
	for name, hook := range hooks {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := fakeredis.NewNet()
				server := network.Start(t, address)
				client := newClient(t, network, redis.Options{ConnMaxIdleTime: time.Minute})
				client.AddHook(hook)
				s := new(session)
				completePipeline(t, client, s)
				checkExtension(t, client, server, s)
			})
		})
	}
	t.Run("cluster after a redirect", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			network := fakeredis.NewNet()
			cluster := network.StartCluster(t, 2)
			target := cluster.AddShard()
			client := newClusterRoute(t, network, cluster).client
			cluster.Migrate("{a}", target).Finish()
			s := new(session)
			completePipeline(t, client, s)
			checkExtension(t, client, target.Master(), s)
		})
	})
}

// checkExtension follows a pipeline through a slow handshake with server, and then a slow reply.
func checkExtension(t *testing.T, client redis.Cmdable, server *fakeredis.Node, s *session) {
	t.Helper()
	faketime.Advance(time.Hour) // the pool's connections expire
	server.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
		if c.Name == "HELLO" || c.Name == "EVAL" {
			a.Delay = time.Second
		}
		return a
	})
	pl, pipe := preparePipeline(t, client, s)
	go pipe.Exec(t.Context())
	synctest.Wait()
	require.Equal(t, "extension in an idle process", pl.extendTimeout(time.Millisecond, time.Hour), 0)
	require.Equal(t, "extension while connecting", pl.extendTimeout(link.Tick, time.Hour), link.Tick)
	require.Equal(t, "extension at its limit", pl.extendTimeout(time.Minute, time.Second), time.Second)
	faketime.Advance(1500 * time.Millisecond)
	require.Equal(t, "extension after the write", pl.extendTimeout(link.Tick, time.Hour), time.Second)
	faketime.Advance(time.Second)
}

func preparePipeline(t *testing.T, client redis.Cmdable, s *session) (*pipeline, redis.Pipeliner) {
	t.Helper()
	pl, pipe := &pipeline{session: s}, client.Pipeline()
	pl.first.Store(newScriptCmd(t.Context(), "{a}"))
	require.NoError(t, pipe.Process(t.Context(), pl.first.Load()))
	return pl, pipe
}

func completePipeline(t *testing.T, client redis.Cmdable, s *session) {
	t.Helper()
	pl, pipe := preparePipeline(t, client, s)
	_, err := pipe.Exec(t.Context())
	require.NoError(t, err)
	pl.noteArgsCallsLocked()
}

// An argsHook reads the arguments of a pipeline before or after it runs, as one for tracing or logging does.
type argsHook struct{ before, after bool }

func (argsHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (argsHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h argsHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if h.before {
			cmds[0].Args()
		}
		err := next(ctx, cmds)
		if h.after {
			cmds[0].Args()
		}
		return err
	}
}
