package integration

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// A process that only observes an election of three others reports when the leader resigns, when it is killed,
// and when it loses its quorum.
func TestElection_Observe(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	name := newResource(t)
	type observation struct {
		owner string
		err   error
	}
	observations := make(chan observation, 1000)
	observer := open(t, q.nodes...)
	election := recipes.NewElection(observer, name)
	go func() {
		for owner, err := range election.Observe(t.Context()) {
			observations <- observation{owner, err}
		}
	}()
	awaitError := func(want error) {
		t.Helper()
		for !errors.Is(require.Receive(t, want.Error(), observations).err, want) {
			t.Log("still waiting for", want)
		}
	}
	candidates := make(map[string]*process)
	// Only the latest observation counts, because the keys of a term can outlast it.
	awaitLeader := func(except string) string {
		t.Helper()
		var latest observation
		require.Eventually(t, func() error {
			for len(observations) > 0 {
				latest = <-observations
			}
			p := candidates[latest.owner]
			if p == nil || latest.owner == except {
				return fmt.Errorf("Observe = %q, %v; want a new leader", latest.owner, latest.err)
			}
			return p.do(t, "leads").err()
		})
		return latest.owner
	}

	awaitError(recipes.ErrNoLeader)
	for i := range 3 {
		owner := fmt.Sprint("10.0.0.", i, ":8080")
		candidates[owner] = q.startProcess(t, processSpec{Resource: newResource(t), Owner: owner, TTL: 3 * time.Second})
	}
	for _, p := range candidates {
		p.do(t, "campaign "+name)
	}
	first := awaitLeader("")

	// A leader that resigns is elected again unless others wait. It can still be listed itself.
	require.Eventually(t, func() error {
		state, err := observer.Inspect(t.Context(), name)
		if len(state.Waiters) != 2 || slices.Contains(state.Waiters, state.Owner) {
			return fmt.Errorf("Inspect = %+v, %v; want the other two candidates to wait", state, err)
		}
		return nil
	})
	candidates[first].do(t, "resign")
	second := awaitLeader(first)

	require.NoError(t, candidates[second].Process.Kill())
	delete(candidates, second)
	third := awaitLeader("")

	q.proxies[0].Down()
	q.proxies[1].Down()
	awaitError(redlock.ErrNoQuorum)
	require.Eventually(t, func() error {
		if candidates[third].do(t, "leads").err() == nil {
			return errors.New("the leader has not noticed the outage")
		}
		return nil
	})
	q.proxies[0].Up(t)
	q.proxies[1].Up(t)
	awaitLeader("")
}
