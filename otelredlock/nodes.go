package otelredlock

import (
	"context"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/redlock-go/redlock/redlock"
)

// The standard attribute server.address does not fit a node's name, which
// includes the port and database or is a Sentinel master name.
const (
	nodeNameKey  = attribute.Key("redlock.node.name")
	nodeStateKey = attribute.Key("redlock.node.state")
)

// nodes converts the events of nodes to measurements. A node has a series for
// each state, 1 or 0:
// https://opentelemetry.io/docs/specs/semconv/how-to-write-conventions/status-metrics/
type nodes struct {
	*instruments

	mu    sync.Mutex
	votes map[string]bool // last reported state by node name; guarded by mu
}

// turned records that a node is up (votes is true) or down. It ignores repeated
// reports, which come from other Managers that share the hooks.
func (n *nodes) turned(name string, votes bool) {
	n.mu.Lock()
	before, known := n.votes[name]
	n.votes[name] = votes
	n.mu.Unlock()
	if known && before == votes {
		return
	}
	var left int64
	if known {
		left = -1
	}
	ctx := context.Background()
	n.status.Add(ctx, 1, inState(name, votes))
	n.status.Add(ctx, left, inState(name, !votes))
	n.transitions.Add(ctx, 1, inState(name, votes))

	// Prometheus sees no increase in a counter that starts at 1.
	n.transitions.Add(ctx, 0, inState(name, !votes))
	n.rejections.Add(ctx, 0, ofNode(name))
}

func (n *nodes) rejected(e redlock.NodeEvent) {
	n.rejections.Add(context.Background(), 1, ofNode(e.Node))
}

func ofNode(name string) metric.MeasurementOption {
	return metric.WithAttributes(nodeNameKey.String(text(name)))
}

func inState(name string, votes bool) metric.MeasurementOption {
	state := "down"
	if votes {
		state = "up"
	}
	return metric.WithAttributeSet(attribute.NewSet(nodeNameKey.String(text(name)), nodeStateKey.String(state)))
}
