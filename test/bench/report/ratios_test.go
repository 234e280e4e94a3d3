package report

import (
	_ "embed"
	"fmt"
	"testing"

	"github.com/redlock-go/redlock/test/bench"
)

var (
	//go:embed deployments.tmpl
	deploymentsTemplate string

	//go:embed recipes.tmpl
	recipesTemplate string
)

// BenchmarkDeployments regenerates only the section on deployments.
func BenchmarkDeployments(b *testing.B) { writeSection(b, deploymentsSection(b)) }

// BenchmarkRecipes regenerates only the section on recipes.
func BenchmarkRecipes(b *testing.B) { writeSection(b, recipesSection(b)) }

func deploymentsSection(b *testing.B) string {
	d := bench.CompareDeployments(b)
	if b.Failed() {
		b.FailNow()
	}
	var rows table
	rows.add("Existing client, one server, 1 caller", "Latency relative to bsm/redislock | %.2f", d.ClientLatency)
	rows.add("The same, 64 callers", "Throughput relative to bsm/redislock | %.2f", d.ClientThroughput)
	rows.add("Cluster of three shards, 64 callers", "Throughput relative to redsync | %.2f", d.Cluster)
	rows.add("Restart guard, 64 callers", "Throughput relative to no guard | %.2f", d.Guard)
	return render(b, deploymentsTemplate, map[string]any{"Rows": rows})
}

func recipesSection(b *testing.B) string {
	r := bench.MeasureRecipes(b)
	return render(b, recipesTemplate, map[string]any{
		"LeaderChange": fmt.Sprintf("%.2f", r.LeaderChangeRatio()), "Group": fmt.Sprintf("%.2f", r.GroupRoundTrips()),
		"RTT": bench.RecipeRTT.Milliseconds(), "Samples": bench.RecipeSamples,
	})
}
