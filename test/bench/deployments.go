package bench

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

// DeploymentRounds are the conditions of [CompareOnCluster] and [GuardRatio].
var DeploymentRounds = Rounds{Callers: 64, N: 7, Turn: 300 * time.Millisecond}

// CompareOnCluster compares all libraries on a cluster of three shards. Each stores one key for a lock.
func CompareOnCluster(tb testing.TB, callers int) []Turns {
	tb.Helper()
	rounds := DeploymentRounds
	rounds.Callers = callers
	q := SetUp{Cluster: true}.Start(tb, callers)
	return rounds.Compare(tb, q.Contestants(tb)...)
}

// GuardRatio returns the throughput with a restart guard, relative to that without.
func GuardRatio(tb testing.TB) float64 {
	tb.Helper()
	q := Start(tb, DeploymentRounds.Callers)
	cfg := redlock.Config{RestartGuard: TTL}
	for _, s := range q.Servers {
		cfg.Nodes = append(cfg.Nodes, redlock.Addr("127.0.0.1", s.Port))
	}
	turns := DeploymentRounds.Compare(tb, redlockOn("guarded", newManager(tb, cfg)), q.ByURI())
	return turns[0].PerSecond() / turns[1].PerSecond()
}
