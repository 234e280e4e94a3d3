package redlock

import (
	"context"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

// ForEachMaster calls f concurrently for each server that stores locks: the server at a node's address, the
// master behind Sentinel, or each master of a cluster. It is meant for diagnostics, and includes servers that
// may not vote, such as a replica or one in quarantine.
//
// The client connects as the manager does. f must not close it or use it after returning. If ctx is done,
// ForEachMaster may return before f has.
//
// The error has a *[NodeError] for each node that could not be reached, or for which f failed.
func (m *Manager) ForEachMaster(ctx context.Context, f func(node string, client redis.UniversalClient) error) error {
	if err := m.begin(); err != nil {
		return err
	}
	defer m.calls.Leave()
	if f == nil {
		return configErrorf("f", "expected a function, got nil")
	}
	ctx, cancel := m.clientContext(ctx)
	defer cancel()

	m.quorum.RunOnAll(ctx, node.Ping(), vote.FixedTimeout(scanPingTimeout)) // detects a cluster
	failures := m.quorum.NewFailureSet()
	var visits errgroup.Group
	for i, n := range m.quorum.Nodes {
		visits.Go(func() error {
			failures.Add(i, n.ForEachMaster(ctx, func(client redis.UniversalClient) error { return f(n.Name(), client) }))
			return nil
		})
	}
	_ = visits.Wait()
	return m.wrapError(ctx, "for each master", "", m.nodeErrors(failures.Votes).ErrorOrNil())
}
