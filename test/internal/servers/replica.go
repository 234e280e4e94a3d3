package servers

import (
	"context"
	"fmt"
	"testing"

	"github.com/redlock-go/redlock/test/internal/loopback"
)

// AddReplica starts a replica of s, with the same options, and returns when it is synchronized. The replica
// connects to port, which is s.Port or that of a relay.
func (s *Server) AddReplica(t testing.TB, port int) {
	t.Helper()
	// After a diskless synchronization, a replica is online for up to a second before it gets any write.
	if err := s.Client.ConfigSet(t.Context(), "repl-diskless-sync", "no").Err(); err != nil {
		t.Fatalf("CONFIG SET on %s: %v", s.Addr, err)
	}
	options := s.options.replicated()
	options.Config = append(options.Config, fmt.Sprintf("replicaof %s %d", loopback.Host, port))
	replica := Start(t, s.Kind, options)
	if err := await(t.Context(), func(ctx context.Context) error { return checkOnline(ctx, s, replica) }); err != nil {
		t.Fatal(err)
	}
}

// checkOnline returns nil if master has finished synchronizing replica.
func checkOnline(ctx context.Context, master, replica *Server) error {
	return infoHas(ctx, master, "replication", fmt.Sprintf("port=%d,state=online", replica.Port))
}
