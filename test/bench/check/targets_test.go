package check

import (
	"testing"

	"github.com/redlock-go/redlock/test/bench"
)

// These bounds catch a regression. They allow for a tenth of noise between runs on two cores.
const (
	maxClientLatency     = 1.4
	minClientThroughput  = 2.9
	minClusterThroughput = 2.1
	minGuardThroughput   = 0.45
)

func deployments(b *testing.B) {
	d := bench.CompareDeployments(b)
	atMost(b, "own client, one caller: p50 / bsm/redislock", d.ClientLatency, maxClientLatency)
	atLeast(b, "own client, 64 callers: throughput / bsm/redislock", d.ClientThroughput, minClientThroughput)
	atLeast(b, "cluster: throughput / redsync", d.Cluster, minClusterThroughput)
	atLeast(b, "throughput with a restart guard / without", d.Guard, minGuardThroughput)
}

func recipes(b *testing.B) {
	r := bench.MeasureRecipes(b)
	show("change of leader", "%v, a plain handoff %v", round(r.LeaderChange), round(r.HandOff))
	atMost(b, "change of leader / handoff", r.LeaderChangeRatio(), bench.MaxLeaderChange)
	show("ten free resources", "%v, one %v", round(r.TenResources), round(r.OneResource))
	atMost(b, "round trips", r.GroupRoundTrips(), bench.MaxGroupRoundTrips)
}
