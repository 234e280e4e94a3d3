package integration

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// inTwoProcesses calls f concurrently with two managers.
func inTwoProcesses(t *testing.T, d deployment, f func(context.Context, *redlock.Manager) error) {
	t.Helper()
	results := make(chan error, 2)
	for _, m := range []*redlock.Manager{d.open(t), d.open(t)} {
		go func() { results <- f(t.Context(), m) }()
	}
	for range 2 {
		require.NoError(t, require.Receive(t, "the recipe", results))
	}
}

// Two candidates lead one after the other.
func testElection(t *testing.T, d deployment) {
	var section criticalSection
	inTwoProcesses(t, d, func(ctx context.Context, m *redlock.Manager) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		var termErr error
		err := recipes.NewElection(m, t.Name()).Run(ctx, func(ctx context.Context, lock *redlock.Lock) error {
			defer stop()
			termErr = section.run(ctx, lock)
			return nil
		})
		if errors.Is(err, context.Canceled) {
			return termErr
		}
		return err
	})
	require.Equal(t, "terms", section.entries.Load(), 2)
}

// Of two concurrent triggers, one runs the job.
func testOnce(t *testing.T, d deployment) {
	var section criticalSection
	inTwoProcesses(t, d, func(ctx context.Context, m *redlock.Manager) error {
		_, err := recipes.Once{Manager: m, Name: t.Name(), Period: time.Hour}.Do(ctx, section.run)
		return err
	})
	if runs := section.entries.Load(); runs != 1 {
		t.Errorf("the job ran %d times, want 1", runs)
	}
}

// Another process sees each state of a job, with its owner. A run that gives up its lock stands for a crash.
func testStatus(t *testing.T, d deployment) {
	cfg := patient(d.config(t))
	cfg.Owner = "web 1"
	job := recipes.Job{Manager: openConfig(t, cfg), Name: t.Name(), Period: time.Hour}
	reader := recipes.Job{Manager: d.open(t), Name: t.Name()}
	await := func(id string, state recipes.RunState, success string, failures int) {
		t.Helper()
		require.Eventually(t, func() error {
			s, err := reader.Status(t.Context())
			lastIsRight := s.LastRun.ID == id && s.LastRun.State == state && s.LastRun.Owner == cfg.Owner
			if err == nil && (!lastIsRight || s.LastSuccess.ID != success || s.ConsecutiveFailures != failures) {
				return fmt.Errorf("Status = %+v, want %q %s, %q and %d", s, id, state, success, failures)
			}
			return err
		})
	}
	_, err := job.RunKey(t.Context(), "a", func(context.Context, *redlock.Lock) error {
		await("a", recipes.Running, "", 0)
		return nil
	})
	require.NoError(t, err)
	await("a", recipes.Succeeded, "a", 0)
	for i, id := range []string{"b", "c", "d"} {
		_, err := job.RunKey(t.Context(), id, func(ctx context.Context, lock *redlock.Lock) error {
			await(id, recipes.Running, "a", i)
			require.NoError(t, lock.Unlock(ctx))
			await(id, recipes.Interrupted, "a", i+1)
			return errors.ErrUnsupported
		})
		require.ErrorIs(t, err, errors.ErrUnsupported)
		await(id, recipes.Failed, "a", i+1)
	}
}

// Groups of the same resources exclude each other and do not deadlock.
func testGroup(t *testing.T, d deployment) {
	var section criticalSection
	resources := []string{t.Name() + "c", t.Name() + "a", t.Name() + "b"}
	inTwoProcesses(t, d, func(ctx context.Context, m *redlock.Manager) error {
		return recipes.DoAll(ctx, m, resources, func(ctx context.Context, g *recipes.Group) error {
			return section.run(ctx, g.Locks()[0])
		})
	})
	require.Equal(t, "calls of the function", section.entries.Load(), 2)
}

// Two processes take turns with the only free permit.
func testSemaphore(t *testing.T, d deployment) {
	var section criticalSection
	acquire(t, d.open(t), t.Name()+":0")
	inTwoProcesses(t, d, func(ctx context.Context, m *redlock.Manager) error {
		s, err := recipes.NewSemaphore(m, t.Name(), 2)
		if err != nil {
			return err
		}
		return s.Do(ctx, section.run)
	})
	require.Equal(t, "calls of the function", section.entries.Load(), 2)
}
