package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
)

// A run whose function calls log.Fatal at once is interrupted, and does not leave the earlier success as the last run.
// The test runs alone, because the function waits only 100 ms for the record of its start.
func TestStatus_Fatal(t *testing.T) {
	q := shared(t, 1)
	m := q.manager(t, redlock.Config{})
	distant := proxy.StartRelay(t, q.servers[0].Addr, 10*time.Millisecond) // no reply can overtake the exit
	for _, atLeastOnce := range []bool{false, true} {
		t.Run(fmt.Sprint("AtLeastOnce=", atLeastOnce), func(t *testing.T) {
			job := recipes.Job{Manager: m, Name: newResource(t), Period: 24 * time.Hour, AtLeastOnce: atLeastOnce}
			_, err := job.RunKey(t.Context(), "yesterday", func(context.Context, *redlock.Lock) error { return nil })
			require.NoError(t, err)

			p := startChild(t, processSpec{Addrs: []string{distant.Addr}, Resource: job.Name, NodeTimeout: longTimeout})
			p.send(t, fmt.Sprint("fatal ", atLeastOnce))
			require.Equal(t, "the end of the process", fmt.Sprint(callWithDeadline(t, p.Wait)), "exit status 1")
			q.drop(t, job.Name, 0) // as at the end of its TTL

			status, err := job.Status(t.Context())
			require.NoError(t, err)
			require.Equal(t, "the last run", status.LastRun.ID, "today")
			require.Equal(t, "its state", status.LastRun.State, recipes.Interrupted)
			require.Equal(t, "the last success", status.LastSuccess.ID, "yesterday")
			require.Equal(t, "the failures", status.ConsecutiveFailures, 1)
		})
	}
}
