// Package grace decides when a node is in its grace period. A server that has just started, or that replaces another,
// may lack the keys of valid locks. It is sent no acquire for a moment, in which their holders learn of the loss.
// The package does no I/O.
package grace

import (
	"errors"
	"time"
)

// afterReplacement is the period for a server that replaces another. It may have been running for a long time, as a
// promoted replica has. A holder needs about a second of it to notice the new server.
const afterReplacement = 2 * time.Second

// Err is why a node does not vote on an acquire in its grace period.
var Err = errors.New("the server has just started or taken over, and grants no lock for up to 3s " +
	"(a test that starts its own server can call Admit)")

// A Period follows the servers of one node. The zero value has seen none. It is not safe for concurrent use.
type Period struct {
	runID string
	end   time.Time // zero once it is known to have passed
}

// Observe records the node's server, which is young until the given time, and reports whether it replaces another.
// Only a new run_id begins a period, because some servers always report an uptime of 0.
func (p *Period) Observe(runID string, youngUntil time.Time) (replaced bool) {
	if runID == p.runID {
		return false
	}
	replaced = p.runID != ""
	p.runID = runID
	p.end = youngUntil
	if least := time.Now().Add(afterReplacement); replaced && p.end.Before(least) {
		p.end = least
	}
	return replaced
}

// Active reports whether the period is running.
func (p *Period) Active() bool {
	if !p.end.IsZero() && !time.Now().Before(p.end) {
		p.End()
	}
	return !p.end.IsZero()
}

// End ends the period of the current server.
func (p *Period) End() { p.end = time.Time{} }
