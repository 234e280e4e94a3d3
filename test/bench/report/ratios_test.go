package report

import (
	_ "embed"
	"fmt"
	"slices"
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
	for _, callers := range []int{1, bench.DeploymentRounds.Callers} {
		b.Run("cluster", func(b *testing.B) {
			for _, turns := range bench.CompareOnCluster(b, callers) {
				checkFailures(b, turns)
				cluster.add(turns.Name(), "%.0f", turns.PerSecond())
			}
		})
	}
	guard := bench.GuardRatio(b)
	advised := advisedRows(b)
	if b.Failed() {
		b.FailNow()
	}
	return render(b, deploymentsTemplate, map[string]any{
		"Cluster": cluster, "Guard": fmt.Sprintf("%.0f%%", 100*guard), "Rounds": bench.DeploymentRounds,
		"Advised": advised,
	})
}

// advisedRows has a row for each advised set-up. Each is a benchmark of its own, so that its servers are gone
// before the next.
func advisedRows(b *testing.B) (rows table) {
	for _, setUp := range bench.AdvisedSetUps {
		b.Run("advised", func(b *testing.B) {
			lone, concurrent := setUp.Compare(b, 1), setUp.Compare(b, bench.DeploymentRounds.Callers)
			for i, turns := range lone {
				checkFailures(b, slices.Concat(turns, concurrent[i]))
				label := ""
				if !isOurs(turns.Name()) {
					label = turns.Name() + ": "
				}
				rows.add(setUp.Name, "%s%.0f (%.0f)", label, turns.PerSecond(), concurrent[i].PerSecond())
			}
		})
	}
	return rows
}

func recipesSection(b *testing.B) string {
	return render(b, recipesTemplate, map[string]any{
		"Times": bench.MeasureRecipes(b), "RTT": bench.RecipeRTT.Milliseconds(), "Samples": bench.RecipeSamples,
	})
}
