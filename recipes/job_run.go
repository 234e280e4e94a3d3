package recipes

import (
	"context"
	"time"
)

// A Run describes one run of a [Job].
type Run struct {
	// ID is the key of [Job.RunKey], or else ScheduledAt in RFC 3339.
	ID string

	// ScheduledAt is the start of the period, or the argument of [Job.RunAt] for a job without one. It is in UTC, and
	// zero for a key.
	ScheduledAt time.Time

	// Owner is the [redlock.Config.Owner] of the process, with any note, as [redlock.Manager.Inspect] shows it.
	Owner string

	// StartedAt and EndedAt are when the function was called and has returned, by the owner's clock. EndedAt is zero
	// for a run that is running or was interrupted.
	StartedAt, EndedAt time.Time

	State RunState
}

// A RunState says how far a [Run] has come.
type RunState string

// The states of a run.
const (
	Running     RunState = "running"
	Succeeded   RunState = "succeeded"   // its function has returned nil, even if its mark could not be set
	Failed      RunState = "failed"      // its function has panicked, or returned an error, even [ErrNotStarted]
	Interrupted RunState = "interrupted" // it has neither an end nor its lock, as after a crash
)

type runKey struct{}

// RunFromContext returns the run for which a [Job] has called its function, given the context of that function or one
// that derives from it. It reports false for any other context.
func RunFromContext(ctx context.Context) (Run, bool) {
	run, ok := ctx.Value(runKey{}).(Run)
	return run, ok
}
