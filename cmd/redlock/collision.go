package main

import (
	"slices"

	"github.com/redlock-go/redlock/redlock"
)

// warnOfCollision reports a key that blocks the lock for ever and names no holder. It may be the
// application's data, so no part of the value is printed.
func warnOfCollision(state redlock.State) {
	suspect := func(n redlock.NodeState) bool { return n.Foreign && n.Remaining < 0 }
	if state.Owner == "" && slices.ContainsFunc(state.Nodes, suspect) {
		logf("the key of %q has no expiry and no known holder; if it is the application's data, "+
			"choose another name or set key_prefix", state.Resource)
	}
}
