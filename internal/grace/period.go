package grace

import (
	"errors"
	"time"
)

// afterReplacement is the period for a server that replaces another. It may have been running for a long time, as a
// promoted replica has. A holder needs about a second of it to notice the new server.
const afterReplacement = 2 * time.Second

// Err is why a node does not vote on an acquire in its grace period. A quiet process finds a server long after it has
// started or taken over.
var Err = errors.New("the server has just started or taken over, or this process has just found a new server, " +
	"so the node grants no lock for up to 3s, or 5s in a cluster (a test that starts its own server can call Admit)")

// A Period is that of one server. The zero value has ended. It is not safe for concurrent use.
type Period struct {
	end      time.Time // zero once it is known to have passed
	reported bool
}

// begin starts the period of a server that is young until the given time, or replaces another.
func (p *Period) begin(youngUntil time.Time, replaces bool) {
	*p = Period{end: youngUntil}
	if least := time.Now().Add(afterReplacement); replaces && p.end.Before(least) {
		p.end = least
	}
}

// Active reports whether the period is running.
func (p *Period) Active() bool {
	if !p.end.IsZero() && !time.Now().Before(p.end) {
		p.End()
	}
	return !p.end.IsZero()
}

// IsNews reports true once while the period is running.
func (p *Period) IsNews() bool {
	isNews := p.Active() && !p.reported
	p.reported = p.reported || isNews
	return isNews
}

// End ends the period of the current server.
func (p *Period) End() { p.end = time.Time{} }
