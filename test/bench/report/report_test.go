// Package report measures the library beside others, and writes docs/benchmarks.md and
// test/bench/README.md with their plots. `make bench` runs it.
package report

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/bench"
	"github.com/redlock-go/redlock/test/internal/servers"
)

func TestMain(m *testing.M) {
	bench.WorkIfTold()
	logging.Disable() // go-redis would log each of a peer's dials of a server that was killed
	os.Exit(m.Run())
}

// BenchmarkReport writes all figures. It runs once, whatever -benchtime says. Each part
// is a benchmark of its own, so that its servers and locks are gone before the next.
func BenchmarkReport(b *testing.B) {
	commit := measuredCommit(b)
	server := servers.Start(b, servers.Installed, servers.Options{}).Version(b.Context())
	var throughput, random string
	b.Run("throughput", func(b *testing.B) { throughput = throughputSection(b) })
	b.Run("random", func(b *testing.B) { random = randomSection(b) })
	stressed := underStress(b)
	var handOffs table
	b.Run("handoff", func(b *testing.B) { handOffs = handOffRows(b) })
	var arrivals, contention, shared, distant, deployments, recipes, renewal string
	b.Run("arrivals", func(b *testing.B) { arrivals = arrivalsSection(b) })
	b.Run("contention", func(b *testing.B) { contention = contentionSection(b) })
	b.Run("shared", func(b *testing.B) { shared = sharedSection(b) })
	b.Run("matrix", func(b *testing.B) { distant = matrixSection(b) })
	b.Run("deployments", func(b *testing.B) { deployments = deploymentsSection(b) })
	b.Run("recipes", func(b *testing.B) { recipes = recipesSection(b) })
	b.Run("renewal", func(b *testing.B) { renewal = renewalSection(b) })
	texts := renderPages(b, map[string]any{
		"Throughput": throughput, "Stressed": stressed, "HandOffs": handOffs, "Renewal": renewal, "Matrix": distant,
		"Deployments": deployments, "Recipes": recipes, "Arrivals": arrivals, "Contention": contention, "Shared": shared,
		"Random": random, "Commit": commit,
		"Machine": fmt.Sprintf("%d cores of %s, with %s and %s", runtime.NumCPU(), processor(), runtime.Version(), server),
	})
	if b.Failed() {
		fmt.Print(texts[pageFile], texts[detailsFile])
		b.Fatal("the pages are not written")
	}
	writePages(b, texts)
}

// measuredCommit returns the hash of the checkout's commit. It ends in "-dirty" if tracked files have changed since.
func measuredCommit(b *testing.B) string {
	describe := exec.CommandContext(b.Context(), "git", "describe", "--always", "--dirty", "--abbrev=8", "--exclude=*")
	describe.Stderr = os.Stderr
	out, err := describe.Output()
	require.NoError(b, err)
	return strings.TrimSpace(string(out))
}

// processor is the machine's, as Linux names it.
func processor() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	_, name, _ := strings.Cut(string(text), "model name\t: ")
	name, _, _ = strings.Cut(name, "\n")
	return strings.TrimSpace(name)
}

// table has rows of Markdown.
type table []string

// add appends cells to the row of that name, which it begins if need be.
func (t *table) add(name any, format string, args ...any) {
	head := fmt.Sprintf("| %v |", name)
	i := slices.IndexFunc(*t, func(row string) bool { return strings.HasPrefix(row, head) })
	if i < 0 {
		i, *t = len(*t), append(*t, head)
	}
	(*t)[i] += " " + fmt.Sprintf(format, args...) + " |"
}

func (t table) String() string { return strings.Join(t, "\n") }

// millis formats d in milliseconds, with at least two digits.
func millis(d time.Duration) string {
	ms := d.Seconds() * 1000
	if ms >= 10 {
		return fmt.Sprintf("%.0f", ms)
	}
	return fmt.Sprintf("%.2g", ms)
}

// alternate measures each contestant in the rounds of a crowd. Each measurement is a benchmark of its own,
// so that its servers and clients are gone before the next.
func alternate[C, Result any](
	b *testing.B, name string, all []C, measure func(b *testing.B, c C, round int) Result,
) [][]Result {
	results := bench.Alternate(bench.CrowdRounds, all, func(c C, round int) (result Result) {
		b.Run(name, func(b *testing.B) { result = measure(b, c, round) })
		return result
	})
	if b.Failed() {
		b.FailNow()
	}
	return results
}

// measureCrowds returns the median result of the crowd that newCrowd makes for each contestant.
func measureCrowds[C any](
	b *testing.B, name string, all []C, newCrowd func(C) bench.Crowd,
) (medians []bench.CrowdResult) {
	measure := func(b *testing.B, c C, _ int) bench.CrowdResult { return newCrowd(c).Measure(b) }
	for _, results := range alternate(b, name, all, measure) {
		medians = append(medians, bench.MedianResult(results))
	}
	fmt.Printf("%s: %+v\n", name, medians) // a later failure would discard them
	return medians
}

// checkFailures fails the benchmark if a call of this library has failed. It logs the failures of a peer.
func checkFailures(b *testing.B, turns bench.Turns) {
	report := b.Logf
	if isOurs(turns.Name()) {
		report = b.Errorf
	}
	if n := turns.Failed(); n > 0 {
		report("%s: %d attempts have failed", turns.Name(), n)
	}
}

func isOurs(library string) bool { return library == bench.ByURI || library == bench.ThroughClient }

// handOffRows compares the libraries that do not poll.
func handOffRows(b *testing.B) (rows table) {
	for _, nodes := range bench.PublishedNodes {
		names := []string{bench.ByURI, bench.ThroughClient}
		if nodes == 1 {
			names = append(names, bench.Rueidislock)
		}
		for _, took := range (bench.SetUp{Nodes: nodes}).Start(b, 0).HandOffs(b, names...) {
			rows.add(nodes, "%d", took.Microseconds())
		}
		if nodes > 1 {
			rows.add(nodes, "n/a")
		}
	}
	return rows
}
