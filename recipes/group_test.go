package recipes_test

import (
	"context"
	"errors"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

var abc = []string{"c", "a", "b"}

// A nil or zero Group behaves like one that has ended.
func TestGroup_Zero(t *testing.T) {
	for _, g := range []*recipes.Group{nil, {}} {
		require.ErrorIs(t, g.Err(), redlock.ErrNotHeld)
		require.ErrorIs(t, g.Unlock(t.Context()), redlock.ErrNotHeld)
		require.ErrorIs(t, context.Cause(g.Context(t.Context())), redlock.ErrNotHeld)
		require.Equal(t, "len(Locks)", len(g.Locks()), 0)
	}
}

func (n *network) lockAll(resources []string) *recipes.Group {
	n.t.Helper()
	g, err := recipes.LockAll(n.t.Context(), n.manager(), resources)
	require.NoError(n.t, err)
	return g
}

// Locks returns a copy, so the caller cannot change the group.
func TestGroup_Locks(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		g := n.lockAll(abc)
		require.Equal(t, "len(Locks)", len(g.Locks()), len(abc))
		clear(g.Locks())
		for _, lock := range g.Locks() {
			requirelock.Held(t, lock)
		}
	})
}

// The context is canceled with its parent, and when any lock of the group ends.
func TestGroup_Context(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		g := n.lockAll(abc)
		require.ErrorIs(t, g.Context(timeout(t, 0)).Err(), context.DeadlineExceeded)
		ctx := g.Context(t.Context())
		require.NoError(t, ctx.Err())
		require.NoError(t, g.Err())

		require.NoError(t, n.manager().ForceUnlock(t.Context(), "b"))
		require.Receive(t, "the cancellation", ctx.Done())
		require.ErrorIs(t, context.Cause(ctx), redlock.ErrLost)
		require.ErrorIs(t, g.Err(), redlock.ErrLost)
	})
}

// Unlock releases every lock, and reports a release that fails.
func TestGroup_Unlock(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		g := n.lockAll(abc)
		n.wantKeys("a b c")
		require.NoError(t, g.Unlock(t.Context()))
		n.wantKeys("")

		g = n.lockAll(abc)
		n.each((*fakeredis.Node).Kill)
		require.ErrorIs(t, g.Unlock(t.Context()), redlock.ErrNoQuorum)
	})
}

// The error of Unlock shows three failed locks at most and counts the others, but unwraps to all of them.
func TestGroup_UnlockErrors(t *testing.T) {
	lastLines := map[int]string{1: "", 3: "", 4: "\n(and 1 more)", 500: "\n(and 497 more)"}
	for failed, lastLine := range lastLines {
		simulate(t, func(t *testing.T, n *network) {
			g := n.lockAll(numbered("r", failed+1))
			require.NoError(t, g.Locks()[0].Unlock(t.Context())) // a released lock is neither shown nor counted
			n.each((*fakeredis.Node).Kill)
			err := g.Unlock(t.Context())

			errs := require.ErrorAs[joinedError](t, err).Unwrap()
			require.Equal(t, "joined errors", len(errs), failed)
			for i, lock := range g.Locks()[1:] {
				require.Equal(t, "resource", require.ErrorAs[*redlock.QuorumError](t, errs[i]).Resource, lock.Resource())
			}
			require.Equal(t, "text", err.Error(), errors.Join(errs[:min(failed, 3)]...).Error()+lastLine)
		})
	}
}

type joinedError interface {
	error
	Unwrap() []error
}
