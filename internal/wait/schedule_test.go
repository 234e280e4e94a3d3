package wait

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// Attempts that events bring forward use up no time, and those that are left out do.
func TestSchedule_End(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		s := newSchedule(new(Config), &Request{Attempts: 4, Backoff: func(n int) time.Duration {
			return time.Duration(n) * time.Second
		}}, start)
		s.fail(Outcome{Verdict: Taken})
		faketime.Sleep(time.Second)
		require.Equal(t, "time of the third attempt", s.advance().Sub(start), 3*time.Second)
		for range 5 {
			s.fail(Outcome{Verdict: Taken})
		}
		require.Equal(t, "time of the last attempt", s.advance().Sub(start), 6*time.Second)
		require.Equal(t, "over", s.over(), false)
		faketime.Sleep(5 * time.Second)
		require.Equal(t, "over", s.over(), true)
	})
}

// The default delay grows, except behind a holder that announces no release.
func TestSchedule_Unannounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := &Config{RetryDelayMin: 100 * time.Millisecond, RetryDelayMax: 300 * time.Millisecond}
		s := newSchedule(cfg, new(Request), time.Now())
		for range 10 {
			s.fail(Outcome{Verdict: Taken})
		}
		require.Between(t, "delay", time.Until(s.nextRetry(false)), 1100*time.Millisecond, 1300*time.Millisecond)
		s.fail(Outcome{Verdict: Taken, Unannounced: true})
		require.Between(t, "delay", time.Until(s.nextRetry(false)), 50*time.Millisecond, 150*time.Millisecond)
	})
}
