// Package doctor checks whether Redis nodes are fit to hold locks.
package doctor

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/redlock-go/redlock/redlock"
)

// A node is what was observed about one member of the quorum.
type node struct {
	config      redlock.Node
	masters     []server // one, or one per shard
	permissions verdict  // zero if a master is unreachable or has the wrong role
	grace       verdict  // zero unless a cluster has no grace period
	quarantine  verdict  // zero unless the restart guard keeps the node from voting
	failover    verdict  // zero unless a Sentinel cannot fail over, or misses another member
	logins      verdict  // zero unless a replica refuses the node's login
}

// Examine checks each node of cfg, and then the quorum through m, which has that configuration.
func Examine(ctx context.Context, m *redlock.Manager, cfg redlock.Config) (all Findings) {
	nodes := make([]node, len(cfg.Nodes))
	var probes sync.WaitGroup
	for i, config := range cfg.Nodes {
		probes.Go(func() { nodes[i] = observeNode(ctx, cfg, config) })
	}
	probes.Wait()

	for i, n := range nodes {
		name := n.config.String()
		for _, s := range n.masters {
			all.add(name, s.address, "reachability", s.reachability())
			if s.err != nil {
				continue
			}
			all.add(name, s.address, "role", s.role(n.config))
			all.add(name, s.address, "independence", s.independence(nodes, i))
			all.add(name, s.address, "eviction", s.eviction(cfg))
			all.add(name, s.address, "persistence", s.persistence(cfg))
			all.add(name, s.address, "round trip", s.latency(cfg))
		}
		all.add(name, "", "sentinels", sentinels(n.config, len(nodes) == 1))
		all.add(name, "", "failover", n.failover)
		all.add(name, "", "failover", n.logins)
		all.add(name, "", "encryption", encryption(n.config))
		if len(nodes) == 1 {
			all.add(name, "", "replicas", n.replicas(cfg))
		}
		all.add(name, "", "permissions", n.permissions)
		all.add(name, "", "grace period", n.grace)
		all.add(name, "", "quarantine", n.quarantine)
	}
	all.add("all nodes", "", "quorum", checkQuorum(ctx, m, len(nodes)))
	return all
}

func observeNode(ctx context.Context, cfg redlock.Config, config redlock.Node) node {
	n := node{config: config}
	cfg.AllowEviction = true // that has a check of its own
	unguarded := cfg
	unguarded.RestartGuard = 0 // a quarantine would hide the results
	err := withNode(ctx, unguarded, config, func(m *redlock.Manager) error {
		n.masters = observeMasters(ctx, m, cfg, config)
		if n.usable() {
			_ = m.Admit(ctx) // the probes have names of their own, and need not wait for a grace period
			n.permissions = checkPermissions(ctx, m, cfg, n)
		}
		if n.usable() && n.clustered() && !n.infoDenied() { // checkPermissions reports a denied INFO
			n.grace = checkGrace(ctx, m, cfg.KeyPrefix)
		}
		if n.clustered() {
			n.logins = checkClusterLogins(ctx, m, config)
		}
		return nil
	})
	if err != nil {
		n.masters = []server{{err: err}}
	}
	if master := &n.masters[0]; master.err == nil && len(config.Sentinels) > 0 {
		master.sentinelErr = checkSentinels(ctx, config, master.address)
		sentinels := observeSentinels(ctx, config)
		n.failover = checkFailover(sentinels)
		n.logins = checkSentinelLogins(ctx, config, sentinels)
	}
	if cfg.RestartGuard > 0 && n.usable() && n.permissions.status != Failed {
		n.checkGuard(ctx, cfg)
	}
	return n
}

// usable reports whether all masters are reachable and have the right role.
func (n *node) usable() bool {
	unfit := func(s server) bool { return s.err != nil || s.role(n.config).status == Failed }
	return !slices.ContainsFunc(n.masters, unfit)
}

// clustered reports whether the node is known to be a cluster, also if INFO is denied, and has a reachable master.
func (n *node) clustered() bool {
	return slices.ContainsFunc(n.masters, func(s server) bool {
		return s.err == nil && (len(n.config.Cluster) > 0 || s.member || s.clustered())
	})
}

// infoDenied reports whether the ACL of any master denies INFO.
func (n *node) infoDenied() bool {
	return slices.ContainsFunc(n.masters, func(s server) bool { return s.infoDenied })
}

func checkQuorum(ctx context.Context, m *redlock.Manager, size int) verdict {
	if err := exercise(ctx, m); err != nil {
		return verdict{Failed, err.Error(), "fix the failures above, and wait until any restart quarantine has ended"}
	}
	detail := fmt.Sprintf("acquired and released a lock, which needs %d of %d nodes", size/2+1, size)
	if size%2 == 0 {
		return verdict{Warning, detail, "use an odd number of nodes; one fewer tolerates as many failures"}
	}
	return ok(detail)
}
