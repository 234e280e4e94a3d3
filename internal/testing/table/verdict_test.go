package table

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/redlock-go/redlock/redlock"
)

// A cell that breaks a typical rule runs with more seeds, which estimates how often it does so. It fails if
// failingSeeds of allSeeds break one rule, and is an outlier otherwise.
const (
	allSeeds     = 5
	failingSeeds = 4
)

// A breach is a rule that a run has broken, apart from the exceptions.
type breach struct {
	rule     string
	promised bool // it is a guarantee, outside the set-ups that are best effort
	seed     uint64
	text     string // of the first violation
	runs     int    // that have broken the rule, if the cell has run with all seeds
}

func (r *run) newBreach(rule string, promised bool, violations []violation) breach {
	text := fmt.Sprintf("%s (the first of %d; the event lasted %v, and the application worked again at %v)",
		violations[0].text, len(violations), r.eventTime, r.workingAt)
	return breach{rule: rule, promised: promised, seed: r.seed, text: text}
}

func (r *run) checkGuarantees() (breaches []breach) {
	for _, g := range guarantees {
		all := g.check(r)
		promised := slices.DeleteFunc(slices.Clone(all), func(v violation) bool { return r.isBestEffort(g.name, v) })
		if len(promised) > 0 {
			breaches = append(breaches, r.newBreach(g.name, true, promised))
		} else if len(all) > 0 {
			breaches = append(breaches, r.newBreach(g.name, false, all))
		}
	}
	return breaches
}

// checkTypicalRules also returns the names of the exceptions that have excused a violation.
func (r *run) checkTypicalRules() (breaches []breach, used []string) {
	for _, rule := range typicalRules {
		var unexcused []violation
		for _, v := range rule.check(r) {
			if name, found := r.findException(rule.name, v); found {
				used = append(used, name)
			} else {
				unexcused = append(unexcused, v)
			}
		}
		if len(unexcused) > 0 {
			breaches = append(breaches, r.newBreach(rule.name, false, unexcused))
		}
	}
	return breaches, used
}

// judge runs a cell as often as necessary. It returns the breaches that fail it, or else those that make it an outlier.
func judge(firstSeed uint64, runCell func(seed uint64) []breach) (failures, outliers []breach) {
	var earliest []breach // of each rule
	for i := range uint64(allSeeds) {
		for _, b := range runCell(firstSeed + i) {
			if b.promised {
				failures = append(failures, b)
			} else if j := slices.IndexFunc(earliest, func(e breach) bool { return e.rule == b.rule }); j >= 0 {
				earliest[j].runs++
			} else {
				b.runs = 1
				earliest = append(earliest, b)
			}
		}
		if len(failures) > 0 || len(earliest) == 0 {
			return failures, nil
		}
	}
	isRare := func(b breach) bool { return b.runs < failingSeeds }
	if failures = slices.DeleteFunc(slices.Clone(earliest), isRare); len(failures) > 0 {
		return failures, nil
	}
	return nil, earliest
}

// describe returns the breach and the command that replays it. That runs the cell many times, because the seed does
// not fix the library's jitter or the order of goroutines.
func (b breach) describe(c cell) string {
	what := fmt.Sprintf("rule %q, broken with %d of %d seeds", b.rule, b.runs, allSeeds)
	if b.promised {
		what = fmt.Sprintf("guarantee %q", b.rule)
	}
	return fmt.Sprintf("%s: %s\nreplay: go -C internal/testing/table test -count 20 -failfast -table.all -table.seed %d "+
		"-run '^TestTable$/^%s$'", what, b.text, b.seed, strings.Join(c.names(), "$/^"))
}

// A tally collects the results of cells that run in parallel.
type tally struct {
	mu       sync.Mutex // guards the fields below, until all cells have ended
	cells    int
	outliers map[cell][]breach
	used     map[string]bool // the exceptions that have excused a violation
}

func newTally() *tally {
	return &tally{outliers: make(map[cell][]breach), used: make(map[string]bool)}
}

func (t *tally) addCell(c cell, outliers []breach) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cells++
	if len(outliers) > 0 {
		t.outliers[c] = outliers
	}
}

func (t *tally) addExceptions(used []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range used {
		t.used[name] = true
	}
}

func (t *tally) printOutliers(w io.Writer) {
	byName := func(a, b cell) int { return strings.Compare(a.String(), b.String()) }
	for _, c := range slices.SortedFunc(maps.Keys(t.outliers), byName) {
		for _, b := range t.outliers[c] {
			fmt.Fprintf(w, "outlier %s: %s\n", c, b.describe(c))
		}
	}
}

func (t *tally) printUnusedExceptions(w io.Writer) {
	for _, e := range exceptions {
		if !t.used[e.name] {
			fmt.Fprintf(w, "the exception %q has excused nothing; remove it if that persists\n", e.name)
		}
	}
}

// A guarantee fails a cell in any run. Another rule does so only if four of five seeds break it.
func TestJudge(t *testing.T) {
	list := func(kind string, breaches []breach) (text string) {
		for _, b := range breaches {
			text = cmp.Or(text, kind) + b.rule
		}
		return text
	}
	// Each character stands for the run with one seed: G breaks a guarantee, a and b break typical rules.
	for runs, want := range map[string]string{
		".":     "",
		"G":     "failure G",
		"a.G":   "failure G",
		"a....": "outlier a",
		"aa.a.": "outlier a",
		"abbb.": "outlier ab",
		"abbbb": "failure b",
		"aa.aa": "failure a",
		"aaaaa": "failure a",
	} {
		const firstSeed = 100
		var made []byte
		failures, outliers := judge(firstSeed, func(seed uint64) []breach {
			run := runs[seed-firstSeed]
			made = append(made, run)
			if run == '.' {
				return nil
			}
			return []breach{{rule: string(run), promised: run == 'G'}}
		})
		got := list("failure ", failures) + list("outlier ", outliers)
		if got != want || string(made) != runs {
			t.Errorf("judge(%s) = %q after the runs %s, want %q after all of them", runs, got, made, want)
		}
	}
}

// A guarantee is best effort only in four set-ups, and only if it is survival, or exclusion without a grace period.
func TestJudge_BestEffort(t *testing.T) {
	cells := everyCell()
	for name, isBestEffort := range map[string]bool{
		"do/quorum/address/documented-acl/rolling-restart":            true,
		"do/cluster/address/documented-acl/rolling-restart":           false,
		"do/quorum/client/documented-acl/empty-restart":               false,
		"do/quorum/client/documented-acl/short-restart":               false,
		"do/failover-address/client/documented-acl/writable-demotion": true,
		"do/failover-address/address/no-channels/writable-demotion":   false,
		"do/sentinel/client/documented-acl/writable-demotion":         false,
		"do/cluster/client/documented-acl/hang-failover":              true,
		"do/cluster/address/documented-acl/hang-failover":             false,
		"do/sentinel/client/documented-acl/hang-failover":             false,
		"extend/quorum/address/documented-acl/demotion":               true,
		"extend/quorum/address/documented-acl/short-restart":          false,
		"extend/sentinel/address/documented-acl/crash-failover":       false,
		"do/quorum/address/documented-acl/demotion":                   false,
	} {
		c := findCell(t, cells, strings.Replace(name, "/", "/one-manager/", 1)+"/defaults")
		executed := c.execute(t, *seed)
		r := &run{cell: c, sites: executed.sites, losses: executed.losses, leaks: []string{"a goroutine"}}
		lost := &hold{span: span{to: forever}, caller: &caller{}, err: redlock.ErrLost}
		lost.requestedAt = forever // so that mayHaveLost explains nothing
		lost.caller.holds = []*hold{lost}
		r.callers = []*caller{lost.caller, {name: "rival"}}
		r.overlaps = []overlap{{lost, lost}}
		promised := make(map[string]bool)
		for _, b := range r.checkGuarantees() {
			promised[b.rule] = b.promised
		}
		want := map[string]bool{exclusion: !isBestEffort || r.hasGracePeriod(), survival: !isBestEffort, noLeaks: true}
		if !maps.Equal(promised, want) {
			t.Errorf("%s: promised = %v, want %v", name, promised, want)
		}
		later := &hold{span: span{forever, forever}, caller: lost.caller}
		alone := &hold{span: lost.span, caller: &caller{role: role{resource: "another"}}}
		if r.mayLackRepair(later) || r.mayLackRepair(alone) {
			t.Errorf("%s: a lock is excused that has no rival, or was acquired after the loss", name)
		}
	}
}
