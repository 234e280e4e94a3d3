package redlocktest_test

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// New starts the given number of nodes. Its manager is already connected, and waits five seconds for a
// reply.
func TestNew_Connected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 1)
		require.Equal(t, "len(Nodes)", len(q.Nodes()), 1)
		q.PauseNode(0)

		start := time.Now()
		_, err := q.Manager.TryLock(t.Context(), "report")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "time until the node timeout", time.Since(start), 5*time.Second)
	})
}

// A fatalRecorder is a test that records the argument of Fatal.
type fatalRecorder struct {
	testing.TB
	err error
}

func (r *fatalRecorder) Fatal(args ...any) {
	r.err, _ = args[0].(error)
	runtime.Goexit()
}

// New stops the test with the error of Start.
func TestNew_NoNodes(t *testing.T) {
	t.Parallel()
	recorder := &fatalRecorder{TB: t}
	var test sync.WaitGroup
	test.Go(func() { redlocktest.New(recorder, 0) })
	test.Wait()
	require.ErrorAs[*redlock.ConfigError](t, recorder.err)
}
