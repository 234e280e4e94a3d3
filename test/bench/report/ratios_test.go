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
	var cluster table
	for _, turns := range bench.CompareOnCluster(b) {
		checkFailures(b, turns)
		cluster.add(turns.Name(), "%.0f", turns.PerSecond())
	}
	guard := bench.GuardRatio(b)
	if b.Failed() {
		b.FailNow()
	}
	return render(b, deploymentsTemplate, map[string]any{
		"Cluster": cluster, "Guard": fmt.Sprintf("%.0f%%", 100*guard), "Rounds": bench.DeploymentRounds,
	})
}

func recipesSection(b *testing.B) string {
	return render(b, recipesTemplate, map[string]any{
		"Times": bench.MeasureRecipes(b), "RTT": bench.RecipeRTT.Milliseconds(), "Samples": bench.RecipeSamples,
	})
}
