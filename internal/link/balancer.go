package link

import (
	"context"
	"errors"
	"sync"
	"time"
)

var errOtherServer = errors.New("each connection leads to another server")

const (
	// suspectRounds is how many pairs of witnesses must agree once one has not. A balancer that has other
	// clients sends several connections to the same server by chance.
	suspectRounds = 6

	// A witness may have to connect where the description took one round trip.
	witnessRoundTrips = 6
	minWitnessWait    = 100 * time.Millisecond
)

// witnessCommands identify the server that a witness has reached.
var witnessCommands = [][]string{infoServerCommand, infoReplicationCommand}

// A balancerCheck tells an address that has failed over from one that leads to several masters in
// turn. It compares each new master with witnesses, which are other connections to the address.
type balancerCheck struct {
	tasks   *sync.WaitGroup
	witness func(context.Context) ([]Reply, error) // sends witnessCommands on another connection
	early   int                                    // witnesses that start with the first connection, to save time

	verified string // the run_id that no witness has contradicted
	suspect  bool   // the last witnesses disagreed
}

// run calls describe, and returns errOtherServer if a witness reaches another master. ctx must have a deadline.
func (b *balancerCheck) run(ctx context.Context, describe func() (*Server, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	masters := b.summon(ctx, b.early)
	start := time.Now()
	server, err := describe()
	if err != nil {
		return err
	}
	b.early = 0
	if server.Role != "master" || server.IsCluster() || server.RunID == "" || server.RunID == b.verified {
		return nil
	}
	patience := max(witnessRoundTrips*time.Since(start), minWitnessWait)
	rounds := 1
	if b.suspect {
		rounds = suspectRounds
	}
	for round := range rounds {
		if round > 0 || cap(masters) == 0 {
			masters = b.summon(ctx, 2)
		}
		if !agree(ctx, masters, server.RunID, patience) {
			b.suspect = true
			b.verified = ""
			return errOtherServer
		}
	}
	b.suspect = false
	b.verified = server.RunID
	return nil
}

// summon starts n witnesses, which send the result of identify.
func (b *balancerCheck) summon(ctx context.Context, n int) chan string {
	masters := make(chan string, n)
	for range n {
		b.tasks.Go(func() { masters <- b.identify(ctx) })
	}
	return masters
}

// identify returns the run_id of the master that a witness reaches, or "". It is safe for concurrent use.
func (b *balancerCheck) identify(ctx context.Context) string {
	replies, err := b.witness(ctx)
	if err != nil || role(&replies[1]) == "replica" {
		return ""
	}
	return replies[0].infoField("run_id")
}

// agree reports whether no witness has reached another master. One that fails or is slow is no evidence,
// because a server that accepts no further connection must keep its vote.
func agree(ctx context.Context, masters chan string, runID string, patience time.Duration) bool {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, min(patience, time.Until(deadline)/2))
	defer cancel()
	for range cap(masters) {
		select {
		case other := <-masters:
			if other != "" && other != runID {
				return false
			}
		case <-ctx.Done():
			return true
		}
	}
	return true
}
