package redlock

import (
	"cmp"
	"context"
	"log/slog"
	"time"
	"weak"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/settings"
	"github.com/redlock-go/redlock/internal/vote"
)

const defaultConnectTimeout = 2 * time.Second

// newNodes creates the configured nodes and connects their events to the manager. The nodes do not
// keep it alive.
func (m *Manager) newNodes() (nodes []*node.Node) {
	registry := node.NewRegistry()
	owner := weak.Make(m)
	for i, name := range nodeNames(m.cfg.Nodes) {
		cfg := node.Config{
			Index:          i,
			Name:           name,
			Settings:       settings.Node(m.cfg.Nodes[i]),
			KeyPrefix:      m.cfg.KeyPrefix,
			RestartGuard:   wholeMilliseconds(m.cfg.RestartGuard),
			ReplicaTimeout: m.cfg.replicaTimeout(),
			ReplyTimeout:   max(time.Second, 4*m.cfg.NodeTimeout),
			LookupWait:     min(m.cfg.timeouts(m.cfg.TTL).Majority/2, vote.MaxStragglerWait),
			Registry:       registry,
			Alone:          len(m.cfg.Nodes) == 1,
			Log: func(level slog.Level, msg string, args ...any) {
				if m := owner.Value(); m != nil {
					m.logNode(name, level, msg, args)
				}
			},
			OnHealth: func(downErr error, lasted time.Duration) {
				if m := owner.Value(); m != nil {
					m.reportNode(NodeEvent{Node: name, Duration: lasted, Err: configError(downErr)})
				}
			},
			OnReturn: m.scheduler.hastenAll,
			Watchful: m.watchful(m.cfg.Nodes[i]),
		}
		cfg.Settings.ConnectTimeout = cmp.Or(cfg.Settings.ConnectTimeout, defaultConnectTimeout)
		if len(cfg.Settings.Sentinels) > 0 {
			cfg.Resolver = newSentinelResolver(&cfg.Settings, settings.AtIndex("nodes", i))
		}
		nodes = append(nodes, node.New(cfg))
	}
	return nodes
}

// watchful returns the condition under which a restart must be noticed at once: a quarantine begins
// only then, and so does the repair of renewed locks, which has to end before the next node restarts.
// An idle manager leaves the permits of a client's Limiter to the application.
func (m *Manager) watchful(n Node) func() bool {
	client, _ := settings.UnwrapClient(n.Client).(*redis.Client)
	limited := client != nil && client.Options().Limiter != nil
	switch {
	case m.cfg.RestartGuard > 0 && !limited:
		return func() bool { return true }
	case len(m.cfg.Nodes) > 1:
		return m.scheduler.renewals.HasItems
	}
	return nil
}

// reconnectTimeout returns how long a call waits for new connections. An explicit NodeTimeout bounds
// the whole round, and so leaves no time for that.
func (c *Config) reconnectTimeout() (longest time.Duration) {
	if c.NodeTimeout > 0 {
		return 0
	}
	for _, n := range c.Nodes {
		longest = max(longest, cmp.Or(n.ConnectTimeout, defaultConnectTimeout))
	}
	return longest
}

func (m *Manager) logNode(name string, level slog.Level, msg string, args []any) {
	args = append([]any{"node", name}, args...)
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			args[i] = configError(err)
		}
	}
	m.events.Add(func() { m.log.Log(context.Background(), level, msg, args...) })
}

func (m *Manager) reportNode(e NodeEvent) {
	hook := m.hooks.NodeUp
	if e.Err != nil {
		hook = m.hooks.NodeDown
	}
	if hook != nil {
		m.events.Add(func() { hook(e) })
	}
}

const maxReplicaWait = 500 * time.Millisecond

// replicaTimeout returns the timeout of WAIT. A write may have to wait for the previous WAIT and
// for its own, and its caller should still learn the cause before it times out.
func (c *Config) replicaTimeout() time.Duration {
	return cmp.Or(c.NodeTimeout*3/4, min(c.timeouts(c.TTL).Majority*3/8, maxReplicaWait))
}
