package docs_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A call fails within the times of "While Redis is down" in docs/guide.md, whether the server has crashed or hangs.
func TestGuide_RedisDown(t *testing.T) {
	t.Parallel()
	wait := func(d time.Duration) []redlock.LockOption { return []redlock.LockOption{redlock.WithWait(d)} }
	for fault, inject := range map[string]func(*redlocktest.Quorum, int){
		"crash": (*redlocktest.Quorum).StopNode, "hang": (*redlocktest.Quorum).PauseNode,
	} {
		for name, c := range map[string]struct {
			opts                  []redlock.LockOption
			deadline, least, most time.Duration
			want                  error
		}{
			"defaults":  {nil, time.Hour, 0, 4 * time.Second, redlock.ErrNoQuorum},
			"wait":      {wait(time.Second), time.Hour, time.Second, time.Second, redlock.ErrNoQuorum},
			"long wait": {wait(10 * time.Second), time.Hour, 10 * time.Second, 10 * time.Second, redlock.ErrNoQuorum},
			"no wait":   {wait(0), time.Hour, 0, 4 * time.Second, redlock.ErrNoQuorum},
			"deadline":  {nil, 100 * time.Millisecond, 0, 100 * time.Millisecond, context.DeadlineExceeded},
		} {
			t.Run(fault+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					q := redlocktest.New(t, 1)
					m, err := redlock.New(redlock.Config{Nodes: q.Nodes()})
					require.NoError(t, err)
					defer m.Close(t.Context())
					require.NoError(t, m.Ping(t.Context()))
					inject(q, 0)
					for range 3 { // the later calls find the outage known
						ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
						start := time.Now()
						_, err := m.Lock(ctx, "job", c.opts...)
						cancel()
						require.ErrorIs(t, err, c.want)
						require.Between(t, "the time of Lock", time.Since(start), c.least, c.most)
					}
				})
			})
		}
	}
}
