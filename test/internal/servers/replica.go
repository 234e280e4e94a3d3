package servers

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/redlock-go/redlock/test/internal/loopback"
)

// StartReplica starts a replica of s that stops with the test, and returns when it is online. The replica
// connects to port, which is s.Port or that of a relay.
//
// Unless s has "repl-diskless-sync no", it can take another second until the replica gets any write.
func (s *Server) StartReplica(t testing.TB, port int, options Options) *Server {
	t.Helper()
	options.Config = append(slices.Clone(options.Config),
		"repl-diskless-sync-delay 0",
		fmt.Sprintf("replicaof %s %d", loopback.Host, port),
	)
	replica := Start(t, s.Kind, options)
	if err := await(t.Context(), func(ctx context.Context) error { return checkOnline(ctx, s, replica) }); err != nil {
		t.Fatal(err)
	}
	return replica
}

// checkOnline returns nil if master has finished synchronizing replica.
func checkOnline(ctx context.Context, master, replica *Server) error {
	return infoHas(ctx, master, "replication", fmt.Sprintf("port=%d,state=online", replica.Port))
}
