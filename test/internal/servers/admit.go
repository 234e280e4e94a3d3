package servers

import (
	"errors"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// Admit ends the quarantine of every node of m. It repeats [redlock.Manager.Admit], which passes over a new server
// that is slow to reply, and still succeeds if the others are a majority.
func Admit(tb testing.TB, m *redlock.Manager) {
	tb.Helper()
	require.Eventually(tb, func() error {
		if err := m.Admit(tb.Context()); err != nil {
			return err
		}
		state, err := m.Inspect(tb.Context(), "admitted") // for the error of each node
		for _, node := range state.Nodes {
			err = errors.Join(err, node.Err)
		}
		return err
	})
}
