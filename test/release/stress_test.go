package release_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// unreliableTests fail in known runs. A file counts the runs, because several processes share them.
const unreliableTests = `package root

import (
	"fmt"
	"os"
	"testing"
	"time"
)

func run(name string) int {
	runs, _ := os.ReadFile(name)
	os.WriteFile(name, append(runs, '.'), 0o600)
	return len(runs) + 1
}

func TestSound(t *testing.T) { fmt.Print("output of a sound run, without a newline") }

func TestSlow(t *testing.T) { time.Sleep(time.Second) }

func TestSkipped(t *testing.T) { t.Skip("no server") }

func TestFlaky(t *testing.T) {
	t.Run("case", func(t *testing.T) {
		t.Parallel()
		if n := run("flaky"); n%3 == 0 {
			t.Error("failure in run", n)
		}
	})
}

func TestCrash(t *testing.T) {
	if run("crash") == 6 {
		panic("crash in run 6")
	}
}

func Example() {
	fmt.Println(run("example") != 5)
	// Output: true
}
`

// make stress repeats the selected tests within its limits, goes on after a failure, and shows and counts each.
func TestStress(t *testing.T) {
	t.Parallel()
	repo := newRepository(t, t.TempDir())
	require.NoError(t, os.CopyFS(filepath.Join(repo.dir, "scripts"), os.DirFS(root+"/scripts")))
	commit(repo, map[string]string{"go.mod": "module root\n\ngo 1.26.0\n", "root_test.go": unreliableTests})
	makefile, err := filepath.Abs(filepath.Join(root, "Makefile"))
	require.NoError(t, err)

	// Only an error has the output of a failure, and only that on standard error.
	_, err = repo.try("sh", "-c", `make -f "$0" "$@" >&2`, makefile,
		"stress", "STRESS=Sound$|Skipped$|Flaky|Crash|Example", "STRESS_RUNS=10", "STRESS_SECONDS=600")
	require.ErrorContains(t, err,
		"TestSound: 0 of 10 runs failed", "no server",
		"TestFlaky: 3 of 10 runs failed", "failure in run 3", "failure in run 6", "failure in run 9",
		"TestCrash: 1 of 10 runs failed", "crash in run 6",
		"Example: 1 of 10 runs failed", "got:\nfalse",
		"1 passed, 3 failed, 1 skipped")
	require.Equal(t, "a sound run is shown", strings.Contains(err.Error(), "output of a sound run"), false)

	out := repo.run("make", "-f", makefile, "stress", "STRESS=Slow", "STRESS_SECONDS=2")
	if !strings.Contains(out, "0 of 1 runs failed") && !strings.Contains(out, "0 of 2 runs failed") {
		t.Errorf("the output is %q, want at most two runs in two seconds", out)
	}
	for variable, cause := range map[string]string{
		"STRESS=Skipped":    "stress] Error",
		"STRESS=Missing":    `matches "Missing"`,
		"STRESS=Test(":      "not a regular expression",
		"STRESS_SECONDS=5m": "positive integers",
	} {
		requireRefused(repo, cause, "make", "-f", makefile, "stress", variable)
	}
}
