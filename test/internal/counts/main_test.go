package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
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

// A run and the total count each test once, and fail for a failure, or for a skip in strict mode.
func TestRun_Verdict(t *testing.T) {
	for name, c := range map[string]struct {
		events string
		strict bool
		want   string
		ok     bool
	}{
		"pass":                 {passA + passP, true, "m: 1 passed, 0 skipped, 0 failed", true},
		"subtest":              {passAOne + passA + passP, true, "m: 1 passed, 0 skipped, 0 failed", true},
		"failed subtest":       {failAOne + failA + failP, false, "m: 0 passed, 0 skipped, 1 failed", false},
		"failed parent":        {passAOne + failA + failP, false, "m: 1 passed, 0 skipped, 1 failed", false},
		"failed package":       {panics + failP, false, "panic: oh\n", false},
		"skip":                 {passA + whySkipB + skipB + passP, false, "1 skipped: no server\n", true},
		"strict skip":          {passA + skipB + passP, true, "1 passed, 0 skipped, 1 failed (REDLOCK_TEST_NO_SKIPS", false},
		"strict without tests": {emptyP, true, "m: 0 passed, 0 skipped, 1 failed", false},
		"exit status":          {"", false, "m: 0 passed, 0 skipped, 1 failed", false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			events, results := filepath.Join(dir, "events"), filepath.Join(dir, "results")
			command := []string{"cat", events}
			if c.events == "" {
				command = []string{"false"}
			}
			require.NoError(t, os.WriteFile(events, []byte(strings.ReplaceAll(c.events, "}{", "}\n{")), 0o600))
			var out strings.Builder
			ok, err := run("m", command, c.strict, results, &out)
			require.NoError(t, err)
			require.Equal(t, "run", ok, c.ok)
			ok, err = total(results, "0", &out)
			require.NoError(t, err)
			require.Equal(t, "total", ok, c.ok)
			if !strings.Contains(out.String(), c.want) {
				t.Errorf("the output lacks %q:\n%s", c.want, &out)
			}
		})
	}
}

// Only our own variable makes a skipped test fail.
func TestCommand_Strict(t *testing.T) {
	t.Setenv("COUNTS", filepath.Join(t.TempDir(), "results"))
	t.Setenv("CI", "true")
	for value, want := range map[string]bool{"": true, "1": false} {
		t.Setenv("REDLOCK_TEST_NO_SKIPS", value)
		ok, err := command([]string{"run", "m", "echo", skipB}, io.Discard)
		require.NoError(t, err)
		require.Equal(t, "success with REDLOCK_TEST_NO_SKIPS="+value, ok, want)
	}
}

// The last line sums the tests of all modules. It also shows a failure if a suite could not start.
func TestTotal_LastLine(t *testing.T) {
	for _, c := range []struct {
		runs         []result
		status, want string
	}{
		{[]result{{Passed: 5, Skipped: 1}, {Passed: 2, Failed: 1, Skipped: 3}}, "2", "7 passed, 1 failed, 4 skipped"},
		{[]result{{Passed: 5}}, "2", "5 passed, 1 failed, 0 skipped"},
		{[]result{{}}, "0", "0 passed, 1 failed, 0 skipped"},
		{nil, "2", "0 passed, 1 failed, 0 skipped"},
	} {
		results := filepath.Join(t.TempDir(), "results")
		for _, r := range c.runs {
			require.NoError(t, r.keep(results))
		}
		var out strings.Builder
		ok, err := total(results, c.status, &out)
		require.NoError(t, err)
		require.Equal(t, "total", ok, false)
		if !strings.HasSuffix(out.String(), "\n"+c.want+"\n") {
			t.Errorf("output %q does not end with %q", &out, c.want)
		}
	}
}
