package wait

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/queue"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// enterAll adds one caller for each time limit. A limit of 0 means none.
func enterAll(l *line, limits ...time.Duration) (all []*caller) {
	for _, limit := range limits {
		c := &caller{start: time.Now()}
		if limit > 0 {
			c.deadline = c.start.Add(limit)
		}
		l.enter(c)
		all = append(all, c)
	}
	return all
}

// Callers become active in order, and the first of them is the head.
func TestLine_Order(t *testing.T) {
	l := &line{maxActive: 2}
	all := enterAll(l, 0, 0, 0, 0, 0)
	l.exit(all[2], nil)
	require.Equal(t, "position of the fourth", l.position(all[3]), position{followed: true})
	l.exit(all[0], nil)
	require.Equal(t, "position of the second", l.position(all[1]), position{active: true, head: true, followed: true})
	require.Equal(t, "signals to the fourth", len(l.signals(all[3])), 1)
	require.Equal(t, "position of the fourth", l.position(all[3]), position{active: true, followed: true})
	require.Equal(t, "position of the fifth", l.position(all[4]), position{followed: true})
}

// An entry passes from caller to caller, even if one has not noticed it, and returns from the last.
func TestLine_PassesEntry(t *testing.T) {
	l := &line{maxActive: 1}
	all, entry := enterAll(l, 0, 0, 0), new(queue.Entry)
	require.Equal(t, "unwanted entry", l.exit(all[0], entry), nil)
	require.Equal(t, "unwanted entry", l.exit(all[1], nil), nil)
	require.Equal(t, "inherited entry", l.position(all[2]).inherited, entry)
	require.Equal(t, "unwanted entry", l.exit(all[2], entry), entry)
	require.Equal(t, "empty", l.empty(), true)
}

// Callers without time for an attempt are passed over, unless nobody else is left.
func TestLine_Yield(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &line{maxActive: 1}
		all := enterAll(l, 110*time.Millisecond, 120*time.Millisecond, time.Second)
		l.record(Outcome{Verdict: Taken}, time.Now().Add(-10*time.Millisecond))
		require.Equal(t, "yield in time", l.yield(all[0], nil), false)
		faketime.Sleep(100 * time.Millisecond)
		require.Equal(t, "yield", l.yield(all[0], nil), true)
		require.Equal(t, "third is active", l.position(all[2]).active, true)
		l.exit(all[2], nil)
		require.Equal(t, "second is active", l.position(all[1]).active, true)
		require.Equal(t, "yield to a late caller", l.yield(all[1], nil), false)
	})
}

// An outage ends the waits that have lasted for a second, until an attempt reaches a majority.
func TestLine_Outage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errDown := errors.New("down")
		l := &line{maxActive: 1}
		early := enterAll(l, 0, 0)[1]
		for range minOutageAttempts {
			require.NoError(t, l.position(early).outageErr)
			l.record(Outcome{Verdict: NoQuorum, Err: errDown}, time.Now())
			faketime.Sleep(minOutageWait / 2)
		}
		require.Equal(t, "signals", len(l.signals(early)), 1)
		require.ErrorIs(t, l.position(early).outageErr, errDown)
		require.NoError(t, l.position(enterAll(l, 0)[0]).outageErr)
		l.record(Outcome{Verdict: Taken}, time.Now())
		require.Equal(t, "position", l.position(early), position{followed: true})
	})
}
