// Package report measures the library beside others, and writes docs/benchmarks.md with
// its plot. `make bench` runs it.
package report

import (
	_ "embed"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/test/bench"
)

func TestMain(m *testing.M) {
	bench.WorkIfTold()
	logging.Disable() // go-redis would log each of a peer's dials of a server that was killed
	os.Exit(m.Run())
}

//go:embed page.tmpl
var page string

// BenchmarkReport writes all figures. It runs once, whatever -benchtime says. Each part
// is a benchmark of its own, so that its servers and locks are gone before the next.
func BenchmarkReport(b *testing.B) {
	speeds := besidePeers(b)
	stressed := underStress(b)
	var handOffs map[string]time.Duration
	b.Run("hand-off", func(b *testing.B) { handOffs = bench.HandOffs(b, slices.Sorted(maps.Keys(bench.Contenders))...) })
	var contention, shared, distant, deployments, recipes string
	b.Run("contention", func(b *testing.B) { contention = contentionSection(b) })
	b.Run("shared", func(b *testing.B) { shared = sharedSection(b) })
	b.Run("matrix", func(b *testing.B) { distant = matrixSection(b) })
	b.Run("deployments", func(b *testing.B) { deployments = deploymentsSection(b) })
	b.Run("recipes", func(b *testing.B) { recipes = recipesSection(b) })
	text := render(b, page, map[string]any{
		"Speeds": speeds, "Stressed": stressed, "HandOffs": handOffs, "Renewed": renewed(b), "Matrix": distant,
		"Deployments": deployments, "Recipes": recipes, "Contention": contention, "Shared": shared,
	})
	if b.Failed() {
		b.Fatal("the page is not written")
	}
	writePage(b, text)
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

// p99 returns that percentile of the latency, in milliseconds.
func p99(turns bench.Turns) string {
	took := turns.Latency(0.99).Seconds() * 1000
	if took >= 10 {
		return fmt.Sprintf("%.0f", took)
	}
	return fmt.Sprintf("%.2g", took)
}

// besidePeers compares the contestants, and what the servers can do at all.
func besidePeers(b *testing.B) (rows table) {
	for _, callers := range bench.PublishedCallers {
		b.Run(fmt.Sprint(callers), func(b *testing.B) {
			c := bench.Rounds{Callers: callers, N: 7, Turn: time.Second}.Compare(b)
			noneFailed(b, c.Redlock)
			for _, turns := range []bench.Turns{c.Redlock, c.Redsync, c.Rueidislock, c.FanOut} {
				rows.add(strings.TrimSuffix(turns[0].Name, "-fail-fast"), "%.0f (%s)", turns.PerSecond(), p99(turns))
			}
			rows.add("ceiling", "%.0f", c.Ceiling)
			rows.add("ceiling with batches", "%.0f", c.BatchedCeiling)
			rows.add("*Allocations of redlock per cycle*", "%.0f", c.Redlock.Mallocs())
		})
	}
	return rows
}

func noneFailed(b *testing.B, turns bench.Turns) {
	if n := turns.Failed(); n > 0 {
		b.Errorf("%d tries have failed", n)
	}
}

// stresses are the circumstances that are measured beside the best ones.
var stresses = []struct {
	name    string
	network bench.Network
	fault   *bench.Fault
	cores   int // 0: all
}{
	{name: "One node killed", fault: &bench.Faults[0]},
	{name: "One frozen", fault: &bench.Faults[1]},
	{name: "One 200 ms away", network: bench.Network{Delay: 200 * time.Millisecond}},
	{name: "One 2 ms away", network: bench.Network{Delay: 2 * time.Millisecond}},
	{name: "TLS", network: bench.Network{TLS: true}},
	{name: "GOMAXPROCS=1", cores: 1},
}

// underStress compares with the one peer that does not wait for a minority either.
func underStress(b *testing.B) (rows table) {
	for _, s := range stresses {
		for _, callers := range bench.PublishedCallers {
			b.Run(fmt.Sprint(s.name, ",", callers), func(b *testing.B) {
				q := s.network.Start(b, callers)
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(s.cores))
				if s.fault != nil {
					s.fault.Begin(b, q.Servers[0])
					defer s.fault.Repair(b, q.Servers[0])
				}
				turns := bench.Rounds{Callers: callers, N: 3, Turn: time.Second}.Alternate(b, q.Redlock(), q.RedsyncFailFast())
				noneFailed(b, turns[0])
				rows.add(s.name, "%.0f (%.0f)", turns[0].PerSecond(), turns[1].PerSecond())
			})
		}
	}
	return rows
}
