package docs_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// With the wait of "Restarting the servers" in docs/operations.md, a rolling restart without data fails no call and
// loses no lock. With one that is shorter than the restart guard, locking stops.
func TestRestart_Wait(t *testing.T) {
	t.Parallel()
	const guard = 10 * time.Second
	advice := section(t, "docs/operations.md", "Restarting the servers").Text
	require.Equal(t, "the advice is as tested", strings.Contains(advice, "wait 10 seconds, plus the restart guard"), true)
	for wait, works := range map[time.Duration]bool{10*time.Second + guard: true, 4 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			q := redlocktest.New(t, 3)
			m, err := redlock.New(redlock.Config{Nodes: q.Nodes(), RestartGuard: guard})
			require.NoError(t, err)
			defer m.Close(t.Context())
			require.NoError(t, m.Admit(t.Context()))
			held, err := m.TryLock(t.Context(), "held", redlock.WithAutoRenew())
			require.NoError(t, err)

			failures := 0
			lockFor := func(d time.Duration) {
				for end := time.Now().Add(d); time.Now().Before(end); faketime.Sleep(100 * time.Millisecond) {
					if m.Do(t.Context(), "job", func(context.Context, *redlock.Lock) error { return nil }) != nil {
						failures++
					}
				}
			}
			for node := range 3 {
				q.StopNode(node)
				lockFor(2 * time.Second)
				q.StartNode(node)
				lockFor(wait)
			}
			if (failures == 0) != works || held.Valid() != works {
				t.Errorf("with a wait of %v, %d calls have failed, and the held lock has the error %v", wait, failures, held.Err())
			}
		})
	}
}
