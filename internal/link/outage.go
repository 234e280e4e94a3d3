package link

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"
)

// minRedialDelay limits how often commands can make a transport dial a server that is down.
const minRedialDelay = 100 * time.Millisecond

// An Outage paces the probes of a server that is down, and decides which commands wait for the next one.
// Commands wait for the first probe. Once that has failed, they fail at once, unless they have a
// [Request.DialAfter] or a [Request.Patience]. The transport's mutex guards an Outage.
type Outage struct {
	err      error         // why the last probe failed; nil if none has
	since    time.Time     // when the first of these probes began; zero if the server has never worked
	probedAt time.Time     // when the last of them began
	worked   bool          // at any time
	redial   chan struct{} // capacity 1; brings the next probe forward
}

// NewOutage returns the Outage of a server that has not failed.
func NewOutage() *Outage { return &Outage{redial: make(chan struct{}, 1)} }

// ErrLocked returns why the server is down, or nil.
func (o *Outage) ErrLocked() error { return o.err }

// AdmitLocked returns nil if a command may join a queue of the given length, and otherwise why it fails.
func (o *Outage) AdmitLocked(r *Request, queued int) error {
	switch {
	case queued >= MaxCommands && !r.Redials():
		return ErrQueueFull
	case o.err == nil:
		return nil
	case !r.DialAfter.Before(o.probedAt):
	case time.Since(o.since) >= r.Patience:
		return o.err
	case errors.As(o.err, new(*Fault)): // such as a replica, for which each probe costs a handshake
		return nil
	}
	TrySend(o.redial)
	return nil
}

// FailLocked records that the probe which began at start has failed. The commands that have waited
// for it must be admitted again.
func (o *Outage) FailLocked(cause error, start time.Time) {
	if o.err == nil && o.worked {
		o.since = start
	}
	o.err = cause
	o.probedAt = start
	select {
	case <-o.redial:
	default:
	}
}

// EndLocked records that the server works.
func (o *Outage) EndLocked() {
	o.err = nil
	o.worked = true
}

// AwaitProbe returns when the probe after the one that began at start is due, or ctx is done.
func (o *Outage) AwaitProbe(ctx context.Context, start time.Time) {
	Sleep(ctx, minRedialDelay-time.Since(start), nil)
	Sleep(ctx, probeDelay()-time.Since(start), o.redial)
}

// probeDelay returns the jittered time between two attempts to reach a server that is down.
func probeDelay() time.Duration {
	return 500*time.Millisecond + rand.N(300*time.Millisecond) //nolint:gosec // jitter needs no secrecy
}
