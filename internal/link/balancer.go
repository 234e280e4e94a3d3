package link

import (
	"context"
	"errors"
	"time"
)

// ErrOtherServer reports a load balancer, or a host name with several masters.
var ErrOtherServer = errors.New("each connection leads to another server")

const (
	// suspectWitnesses is how many witnesses must agree once one has not. A balancer that has other
	// clients sends several connections to the same server by chance.
	suspectWitnesses = 12

	// A witness has to connect, where the handshake may have taken one round trip.
	witnessRoundTrips = 6
	minWitnessWait    = 100 * time.Millisecond
)

// WitnessCommands identify the server that a witness has reached.
var WitnessCommands = [][]string{InfoServerCommand, InfoReplicationCommand}

// MasterID returns the run_id in the replies to WitnessCommands, or "" unless a master has sent them.
func MasterID(replies []Reply, err error) string {
	if err != nil || replies[1].IsFromReplica() {
		return ""
	}
	return replies[0].Info().RunID()
}

// Witnesses are other connections to an address. Each sends the [MasterID] of the server that it reaches,
// and the channel has room for exactly those.
type Witnesses chan string

// A BalancerCheck tells an address that has failed over from one that leads to several masters in
// turn. It compares each new master with witnesses.
//
// That is only a sample. It misses a balancer that keeps each client on one server, and can miss one
// that chooses at random or serves other clients in between.
type BalancerCheck struct {
	Verified string // the run_id that no witness has contradicted
	suspect  bool   // the last witnesses disagreed
}

// Run returns ErrOtherServer if a witness reaches another master than server, whose handshake has taken
// the given time. summon starts witnesses, one group after another. ctx must have a deadline.
func (b *BalancerCheck) Run(
	ctx context.Context, server *Server, handshake time.Duration, summon func(context.Context) Witnesses,
) error {
	if server.Role != "master" || server.IsCluster() || server.RunID == "" || server.RunID == b.Verified {
		return nil
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	patience := max(witnessRoundTrips*handshake, minWitnessWait)
	if b.suspect { // the other master may be far away
		patience = time.Until(deadline)
	}
	for needed := b.witnessesNeeded(); needed > 0; {
		witnesses := summon(ctx)
		needed -= cap(witnesses)
		agreed, complete := hear(ctx, witnesses, server.RunID, patience)
		if !agreed {
			b.Suspect()
			return ErrOtherServer
		}
		if !complete {
			break
		}
	}
	*b = BalancerCheck{Verified: server.RunID}
	return nil
}

// Suspect records that a witness has reached another master.
func (b *BalancerCheck) Suspect() { *b = BalancerCheck{suspect: true} }

func (b *BalancerCheck) witnessesNeeded() int {
	switch {
	case b.suspect:
		return suspectWitnesses
	case b.Verified != "": // the master has changed
		return 2
	}
	return 1
}

// hear reports whether no witness has reached another master, and whether all have returned. One that fails
// or is slow is no evidence, because a server that accepts no further connection must keep its vote.
func hear(ctx context.Context, witnesses Witnesses, runID string, patience time.Duration) (agreed, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for range cap(witnesses) {
		select {
		case other := <-witnesses:
			if other != "" && other != runID {
				return false, false
			}
		case <-ctx.Done():
			return true, false
		}
	}
	return true, true
}
