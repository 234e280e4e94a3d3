package redlock

import (
	"context"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

const (
	admitTimeout = 3 * time.Second // for admitting the nodes, and again for them to reconnect
	admitPoll    = 50 * time.Millisecond
)

// Admit ends the restart quarantine for this manager's key prefix on the nodes that are up, and
// makes its [Config.RestartGuard] the longest TTL for that prefix. A node that restarts later is
// quarantined as usual, unless it is back before Admit has connected, within about 250ms.
//
// Call it only when no node can have lost a lock that is still held: for a new deployment,
// or after a planned restart that kept the data. It returns the result of [Manager.Ping].
//
// A server that has only just started stays quarantined if its first reply takes over about 250ms, because it may
// have restarted during the call. A second call then admits it.
func (m *Manager) Admit(ctx context.Context) error {
	if m.cfg.RestartGuard == 0 {
		return configErrorf("restart_guard", "is not set, so there is no quarantine to end")
	}
	if err := m.begin(); err != nil {
		return err
	}
	defer m.calls.Leave()
	ping := node.Reconnect(new(node.Ping()))
	admitted := m.admitReachable(ctx)
	timeout := m.cfg.timeouts(m.cfg.TTL).AtMost(admitTimeout) // the ping waits for a node that has gone down
	allVote := func(t vote.Tally) bool { return t.Yes >= admitted || t.Complete() }
	for start := time.Now(); time.Since(start) < admitTimeout; {
		voting := m.quorum.Run(ctx, m.quorum.NewCalls, ping, timeout, allVote).Tally().Yes
		if voting >= admitted || !m.quorum.Sleep(ctx, admitPoll, nil) {
			break
		}
	}
	return m.Ping(ctx)
}

// admitReachable admits the incarnation that each node has now, and returns how many it admitted.
func (m *Manager) admitReachable(ctx context.Context) int {
	ctx, cancel := m.clientContext(ctx)
	defer cancel()
	r := m.quorum.NewRound()
	for i, n := range m.quorum.Nodes {
		m.tasks.Go(func() { // a user's client may ignore ctx
			result := &node.Result{Vote: node.Yes}
			if err := n.Admit(ctx); err != nil {
				result = node.Failure(err)
			}
			r.Receive(i, result)
		})
	}
	return r.Wait(ctx, vote.FixedTimeout(admitTimeout), vote.Tally.Complete).Yes
}
