// Package report measures the library beside others, and writes docs/benchmarks.md with
// its plot. `make bench` runs it.
package report

import (
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/test/bench"
)

// crowds are the numbers of callers that are measured.
var crowds = []int{1, 64, 1024}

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
	var summary, speeds table
	bars := besidePeers(b, &summary, &speeds)
	underStress(b, &speeds)
	var handOffs map[string]time.Duration
	b.Run("hand-off", func(b *testing.B) { handOffs = bench.HandOffs(b, slices.Sorted(maps.Keys(bench.Contenders))...) })
	var contention, shared, distant, deployments, recipes string
	b.Run("contention", func(b *testing.B) { contention = contentionSection(b) })
	b.Run("shared", func(b *testing.B) { shared = sharedSection(b) })
	b.Run("matrix", func(b *testing.B) { distant = matrixSection(b) })
	b.Run("deployments", func(b *testing.B) { deployments = deploymentsSection(b) })
	b.Run("recipes", func(b *testing.B) { recipes = recipesSection(b) })
	var text strings.Builder
	err := template.Must(template.New("").Parse(page)).Execute(&text, map[string]any{
		"Cores": runtime.NumCPU(), "Processor": processor(), "Go": runtime.Version(),
		"Summary": summary, "Speeds": speeds, "HandOffs": handOffs, "Renewed": renewed(b), "Matrix": distant,
		"Deployments": deployments, "Recipes": recipes, "Contention": contention, "Shared": shared,
	})
	readme, unread := os.ReadFile("../../../README.md")
	if err := errors.Join(err, unread); err != nil || b.Failed() {
		b.Fatal("nothing is written: ", err)
	}
	first := regexp.MustCompile(`(?s)\| Callers \|.*?\n\n`)
	for name, text := range map[string]string{
		"docs/benchmarks.md": text.String(), "docs/benchmarks.svg": plot(bars),
		"README.md": first.ReplaceAllLiteralString(string(readme), first.FindString(text.String())),
	} {
		if err := os.WriteFile("../../../"+name, []byte(text), 0o644); err != nil {
			b.Fatal(err)
		}
	}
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

// latencies are p50, p99 and p99.9 in milliseconds.
func latencies(turns bench.Turns) string {
	ms := func(share float64) string {
		took := turns.Latency(share).Seconds() * 1000
		if took >= 10 {
			return fmt.Sprintf("%.0f", took)
		}
		return fmt.Sprintf("%.2g", took)
	}
	return ms(0.5) + " / " + ms(0.99) + " / " + ms(0.999)
}

// besidePeers compares the contestants, and what the servers can do at all.
func besidePeers(b *testing.B, summary, speeds *table) (bars []bar) {
	for _, callers := range crowds {
		b.Run(fmt.Sprint(callers), func(b *testing.B) {
			c := bench.Rounds{Callers: callers, N: 7, Turn: time.Second}.Compare(b)
			noneFailed(b, c.Redlock)
			ours, group := c.Redlock.PerSecond(), fmt.Sprint("callers: ", callers)
			summary.add(callers, "%.0f | %.1f | %.1f | %.0f",
				ours, ours/c.Redsync.PerSecond(), ours/c.Rueidislock.PerSecond(), c.Redlock.Mallocs())
			for _, turns := range []bench.Turns{c.Redlock, c.FanOut, c.Redsync, c.Rueidislock} {
				name := strings.TrimSuffix(turns[0].Name, "-fail-fast")
				speeds.add(name, "%.0f | %s", turns.PerSecond(), latencies(turns))
				bars = append(bars, bar{group, name, turns.PerSecond()})
			}
			speeds.add("*ceiling*", "%.0f |", c.Ceiling)
			speeds.add("*ceiling with batches*", "%.0f |", c.BatchedCeiling)
			speeds.add("*redlock / ceiling*", "%.2f |", ours/c.Ceiling)
			bars = append(bars, bar{group, "ceiling", c.Ceiling}, bar{group, "ceiling with batches", c.BatchedCeiling})
		})
	}
	return bars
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
	{name: "one node killed", fault: &bench.Faults[0]},
	{name: "one stopped", fault: &bench.Faults[1]},
	{name: "one 200 ms slow", network: bench.Network{Delay: 200 * time.Millisecond}},
	{name: "one 2 ms away", network: bench.Network{Delay: 2 * time.Millisecond}},
	{name: "TLS", network: bench.Network{TLS: true}},
	{name: "GOMAXPROCS=1", cores: 1},
}

// underStress compares with the one peer that does not wait for a minority either.
func underStress(b *testing.B, speeds *table) {
	for _, s := range stresses {
		for _, callers := range crowds {
			b.Run(fmt.Sprint(s.name, ",", callers), func(b *testing.B) {
				q := s.network.Start(b, callers)
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(s.cores))
				if s.fault != nil {
					s.fault.Begin(b, q.Servers[0])
					defer s.fault.Repair(b, q.Servers[0])
				}
				turns := bench.Rounds{Callers: callers, N: 3, Turn: time.Second}.Alternate(b, q.Redlock(), q.RedsyncFailFast())
				noneFailed(b, turns[0])
				speeds.add("redlock, "+s.name, "%.0f (%.0f) | %s", turns[0].PerSecond(), turns[1].PerSecond(), latencies(turns[0]))
			})
		}
	}
}
