package table

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A cell that breaks a typical rule runs with extraSeeds more seeds, and fails if minRepeats of them break it too.
// That estimates how often the cell breaks the rule.
const (
	extraSeeds = 4
	minRepeats = 3
)

// A breach is a rule that one run has broken, apart from the exceptions.
type breach struct {
	rule       string
	guaranteed bool
	seed       uint64
	text       string // of the first violation
	repeats    int    // how many of the extra seeds have broken the rule too
}

// check returns the breaches of a run, and the names of the exceptions that have excused a violation.
func (r *run) check() (breaches []breach, used []string) {
	add := func(rule string, guaranteed bool, violations []violation) {
		if len(violations) > 0 {
			text := fmt.Sprintf("%s (1 of %d; the event lasted %v, and the application worked again at %v)",
				violations[0].text, len(violations), r.eventTime, r.workingAt)
			breaches = append(breaches, breach{rule: rule, guaranteed: guaranteed, seed: r.seed, text: text})
		}
	}
	for _, g := range guarantees {
		violations := g.check(r)
		promised := slices.DeleteFunc(slices.Clone(violations), func(v violation) bool { return r.isBestEffort(g.name, v) })
		if len(promised) > 0 {
			add(g.name, true, promised)
		} else {
			add(g.name, false, violations)
		}
	}
	for _, rule := range typicalRules {
		var unexcused []violation
		for _, v := range rule.check(r) {
			if name, found := r.findException(rule.name, v); found {
				used = append(used, name)
			} else {
				unexcused = append(unexcused, v)
			}
		}
		add(rule.name, false, unexcused)
	}
	return breaches, used
}

// judge measures a cell, and returns the breaches that fail it, or else those that make it an outlier.
func judge(seed uint64, measure func(seed uint64) []breach) (failures, outliers []breach) {
	first := measure(seed)
	if failures = guaranteed(first); len(failures) > 0 || len(first) == 0 {
		return failures, nil
	}
	for extra := range uint64(extraSeeds) {
		breaches := measure(seed + 1 + extra)
		if failures = guaranteed(breaches); len(failures) > 0 {
			return failures, nil
		}
		for i := range first {
			if slices.ContainsFunc(breaches, func(b breach) bool { return b.rule == first[i].rule }) {
				first[i].repeats++
			}
		}
	}
	isRare := func(b breach) bool { return b.repeats < minRepeats }
	if failures = slices.DeleteFunc(slices.Clone(first), isRare); len(failures) > 0 {
		return failures, nil
	}
	return nil, first
}

func guaranteed(breaches []breach) []breach {
	return slices.DeleteFunc(slices.Clone(breaches), func(b breach) bool { return !b.guaranteed })
}

// describe returns the breach and the command that replays it. That runs the cell many times, because the seed does
// not fix the library's jitter or the order of goroutines.
func (b breach) describe(c cell) string {
	what := fmt.Sprintf("rule %q, also with %d of %d more seeds", b.rule, b.repeats, extraSeeds)
	if b.guaranteed {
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
			fmt.Fprintf(w, "the exception %q has excused nothing\n", e.name)
		}
	}
}

// A guarantee fails a cell in any run. Another rule does so only if most of the extra seeds break it too.
func TestJudge(t *testing.T) {
	// Each character stands for the run with one seed: G breaks a guarantee, a and b break typical rules.
	for runs, want := range map[string]string{
		".":     "",
		"G":     "failure G",
		"a.G":   "failure G",
		"a....": "outlier a",
		"aa.a.": "outlier a",
		"abbbb": "outlier a",
		"aa.aa": "failure a",
		"aaaaa": "failure a",
	} {
		const seed = 100
		var measured []byte
		failures, outliers := judge(seed, func(s uint64) []breach {
			run := runs[s-seed]
			measured = append(measured, run)
			if run == '.' {
				return nil
			}
			return []breach{{rule: string(run), guaranteed: run == 'G'}}
		})
		var got string
		for _, b := range failures {
			got += "failure " + b.rule
		}
		for _, b := range outliers {
			got += "outlier " + b.rule
		}
		if got != want || string(measured) != runs {
			t.Errorf("judge(%s) = %q after the runs %s, want %q after all of them", runs, got, measured, want)
		}
	}
}
