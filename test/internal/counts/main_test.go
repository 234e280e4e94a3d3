package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	passA    = `{"Action":"pass","Package":"p","Test":"TestA"}`
	failA    = `{"Action":"fail","Package":"p","Test":"TestA"}`
	passAOne = `{"Action":"pass","Package":"p","Test":"TestA/one"}`
	failAOne = `{"Action":"fail","Package":"p","Test":"TestA/one"}`
	whySkipB = `{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:1: no server\n"}`
	skipB    = `{"Action":"skip","Package":"p","Test":"TestB"}`
	panics   = `{"Action":"output","Package":"p","Test":"TestC","Output":"panic: oh\n"}`
	passP    = `{"Action":"pass","Package":"p","Elapsed":1.5}`
	failP    = `{"Action":"fail","Package":"p","Elapsed":1.5}`
	emptyP   = `{"Action":"skip","Package":"p"}`
)

// A run that is counted wrongly looks green.
func TestResultsAreCountedAndJudged(t *testing.T) {
	for name, c := range map[string]struct {
		events string
		strict bool
		want   string
		ok     bool
	}{
		"tests pass":                        {passA + passP, true, "m: 1 passed, 0 skipped, 0 failed", true},
		"a parent is no test of its own":    {passAOne + passA + passP, true, "m: 1 passed, 0 skipped, 0 failed", true},
		"a failure fails":                   {failAOne + failA + failP, false, "m: 0 passed, 0 skipped, 1 failed", false},
		"a parent may fail by itself":       {passAOne + failA + failP, false, "m: 1 passed, 0 skipped, 1 failed", false},
		"a package may fail by itself":      {panics + failP, false, "panic: oh\n", false},
		"a skip is shown":                   {whySkipB + skipB + passP, false, "1 skipped: no server\n", true},
		"a skip fails where strict":         {passA + skipB + passP, true, "m: 1 passed, 1 skipped, 0 failed", false},
		"nothing at all fails where strict": {emptyP, true, "m: 0 passed, 0 skipped, 1 failed", false},
		"the exit status is not swallowed":  {"", false, "m: 0 passed, 0 skipped, 1 failed", false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			events, results := filepath.Join(dir, "events"), filepath.Join(dir, "results")
			command := []string{"cat", events}
			if c.events == "" {
				command = []string{"false"}
			}
			if err := os.WriteFile(events, []byte(strings.ReplaceAll(c.events, "}{", "}\n{")), 0o600); err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			if ok, err := run("m", command, c.strict, results, &out); ok != c.ok || err != nil {
				t.Errorf("ok %t, %v", ok, err)
			}
			if ok, err := total(results, &out); ok != c.ok || err != nil {
				t.Errorf("in total: ok %t, %v", ok, err)
			}
			if !strings.Contains(out.String(), c.want) {
				t.Errorf("no %q in\n%s", c.want, &out)
			}
		})
	}
}

// The last line sums the passed, failed and skipped tests of all modules.
func TestTotal_LastLine(t *testing.T) {
	results := filepath.Join(t.TempDir(), "results")
	for _, r := range []result{{Passed: 5, Skipped: 1}, {Passed: 2, Failed: 1, Skipped: 3}} {
		if err := r.keep(results); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	if _, err := total(results, &out); err != nil {
		t.Fatal(err)
	}
	if want := "\n7 passed, 1 failed, 4 skipped\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("output %q does not end with %q", &out, want)
	}
}
