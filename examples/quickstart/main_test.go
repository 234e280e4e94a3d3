package main

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// The program runs all its steps, or stops at the first one that fails and names it.
func TestQuickstart(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		setup    func(q *redlocktest.Quorum) error
		inMemory bool // the nodes are in memory, and may be stopped
		want     error
		output   string // a part of the output or the error
	}{
		"in-memory nodes":  {nil, true, nil, "The nodes come back"},
		"external nodes":   {nil, false, nil, "The job is done"},
		"waiters in order": {nil, false, nil, "Erin has the lock"},
		"readers":          {nil, false, nil, "They hold it together"},
		"step fails": {func(q *redlocktest.Quorum) error {
			_, err := q.Manager.TryLock(context.Background(), prefix+resource)
			return err
		}, false, redlock.ErrTaken, "step 1 (Alice acquires the lock)"},
		"no quorum": {func(q *redlocktest.Quorum) error {
			q.StopNode(0)
			q.StopNode(1)
			return nil
		}, false, redlock.ErrNoQuorum, "the nodes are not ready"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out bytes.Buffer
				q := redlocktest.New(t, 3)
				s := &story{out: &out, begun: time.Now(), ttl: ttl, nodes: q.Nodes()}
				if tc.inMemory {
					s.memory = q
				}
				if tc.setup != nil {
					require.NoError(t, tc.setup(q))
				}
				err := s.tell(t.Context())
				if err != nil {
					out.WriteString(err.Error())
				}
				if !errors.Is(err, tc.want) || !strings.Contains(out.String(), tc.output) {
					t.Errorf("tell = %v, want %v and the output %q; got:\n%s", err, tc.want, tc.output, &out)
				}
			})
		})
	}
}
