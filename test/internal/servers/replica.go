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
	options.Young = true // a promotion has a grace period anyway
	replica := Start(t, s.Kind, options)
	if err := await(t.Context(), func(ctx context.Context) error { return checkOnline(ctx, s, replica) }); err != nil {
		t.Fatal(err)
	}
	return replica
}

// CopyFrom makes s a replica of source until it has all its data, and then promotes it.
func (s *Server) CopyFrom(t testing.TB, source *Server) {
	t.Helper()
	s.Follow(t, source)
	s.Promote(t)
}

// Follow makes s a replica of source, and returns when it has all its data.
func (s *Server) Follow(t testing.TB, source *Server) {
	t.Helper()
	s.must(t, func(ctx context.Context) error {
		if err := s.Client.Do(ctx, "REPLICAOF", loopback.Host, source.Port).Err(); err != nil {
			return err
		}
		return await(ctx, func(ctx context.Context) error { return infoHas(ctx, s, "replication", "master_link_status:up") })
	})
}

// Promote makes s a master.
func (s *Server) Promote(t testing.TB) {
	t.Helper()
	s.must(t, func(ctx context.Context) error { return s.Client.Do(ctx, "REPLICAOF", "NO", "ONE").Err() })
}

// FreeBacklog makes a master without replicas free its replication backlog, as it does after repl-backlog-ttl.
func (s *Server) FreeBacklog(t testing.TB) {
	t.Helper()
	s.must(t, func(ctx context.Context) error {
		if err := infoHas(ctx, s, "replication", "repl_backlog_active:1"); err != nil {
			return err
		}
		if err := s.Client.ConfigSet(ctx, "repl-backlog-ttl", "1").Err(); err != nil {
			return err
		}
		return await(ctx, func(ctx context.Context) error { return infoHas(ctx, s, "replication", "repl_backlog_active:0") })
	})
}

// checkOnline returns nil if master has finished synchronizing replica.
func checkOnline(ctx context.Context, master, replica *Server) error {
	return infoHas(ctx, master, "replication", fmt.Sprintf("port=%d,state=online", replica.Port))
}
