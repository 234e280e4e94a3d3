package direct

import "github.com/redlock-go/redlock/internal/link"

// A replicaGroup confirms a connection's writes with one WAIT for all that were written together.
// WAIT blocks its connection, so nothing more is written until it has replied. A dead replica
// therefore delays a command by two timeouts at most.
type replicaGroup struct {
	needed   bool // a buffered command needs a WAIT
	inFlight bool
	parked   []parkedResult // in order; they are delivered with the reply to WAIT
}

type parkedResult struct {
	sentCommand
	result link.Result
}

// park keeps a result that must wait, or that follows one, and reports whether it did.
func (g *replicaGroup) park(sent sentCommand, r *link.Result) bool {
	if !sent.replicate && len(g.parked) == 0 {
		return false
	}
	kept := *r
	kept.Reply = r.Reply.Clone()
	g.parked = append(g.parked, parkedResult{sent, kept})
	return true
}

// finish delivers the parked results, and reports whether all were plausible.
func (g *replicaGroup) finish(replicaErr error) (plausible bool) {
	plausible = true
	for _, p := range g.parked {
		if p.replicate {
			p.result.ReplicaErr = replicaErr
		}
		if !plausible {
			p.result = link.Result{Err: link.ErrProtocol, Unknown: true}
		}
		if !p.command.Done(&p.result) {
			plausible = false
		}
	}
	g.parked = nil
	g.inFlight = false
	return plausible
}
