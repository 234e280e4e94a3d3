package release_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// workflowTargets returns the make targets of a workflow. Its other steps must be actions that are pinned to a commit.
func workflowTargets(t *testing.T, name string) (targets []string) {
	t.Helper()
	workflow, err := os.ReadFile(filepath.Join(root, ".github/workflows", name))
	require.NoError(t, err)
	pinned := regexp.MustCompile(`^[\w-]+/[\w-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+$`)
	for _, step := range regexp.MustCompile(`(?m)^ +- (?:uses|run): (.*)$`).FindAllStringSubmatch(string(workflow), -1) {
		if args, isMake := strings.CutPrefix(step[1], "make "); isMake {
			targets = append(targets, strings.Fields(args)...)
		} else if !pinned.MatchString(step[1]) {
			t.Fatalf("%s: the step %q is neither a make target nor an action that is pinned to a commit", name, step[1])
		}
	}
	return targets
}

// Each step of a workflow is a target that the Makefile has, or an action that is pinned to a commit.
func TestWorkflow_Steps(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"ci.yml", "scheduled.yml"} {
		targets := workflowTargets(t, name)
		if i := slices.Index(targets, "ubuntu"); name == "ci.yml" && (i < 0 || i > slices.Index(targets, "test-all")) {
			t.Fatalf("%s: targets = %q, want ubuntu before test-all, which needs its set-up", name, targets)
		}
		shell{t: t, dir: root}.run("make", append([]string{"-n"}, targets...)...)
	}
}

// Random seeds, new releases of dependencies and the controls can fail the scheduled workflow, but no pull request.
func TestWorkflow_Scheduled(t *testing.T) {
	t.Parallel()
	ci, scheduled := workflowTargets(t, "ci.yml"), workflowTargets(t, "scheduled.yml")
	for _, target := range []string{"simulate", "newest", "controls"} {
		if slices.Contains(ci, target) || !slices.Contains(scheduled, target) {
			t.Errorf("ci.yml runs %q and scheduled.yml %q, want %s only in the second", ci, scheduled, target)
		}
	}
}

// Every CI run sets the variable that makes a skipped test fail.
func TestWorkflow_NoSkips(t *testing.T) {
	t.Parallel()
	for file, line := range map[string]string{
		".ci/run":                         "\nexport REDLOCK_TEST_NO_SKIPS=1",
		".github/workflows/ci.yml":        "\n  REDLOCK_TEST_NO_SKIPS: 1",
		".github/workflows/scheduled.yml": "\n  REDLOCK_TEST_NO_SKIPS: 1",
	} {
		text, err := os.ReadFile(filepath.Join(root, file))
		require.NoError(t, err)
		if !strings.Contains(string(text), line) {
			t.Errorf("%s lacks %q", file, line)
		}
	}
}

// make fuzz runs each target in its own directory. It fails if one fails, or if there is none.
func TestWorkflow_Fuzz(t *testing.T) {
	t.Parallel()
	makefile, err := filepath.Abs(filepath.Join(root, "Makefile"))
	require.NoError(t, err)
	repo := newRepository(t, t.TempDir())
	fuzz := func(program string) (string, error) { return repo.try("make", "-f", makefile, "fuzz", "GO="+program) }

	_, err = fuzz("echo")
	require.ErrorContains(t, err, "no fuzz target")

	commit(repo, map[string]string{"a_test.go": "func FuzzUTF8(", "adapter/inner/b_test.go": "func FuzzB("})
	out, err := fuzz("echo")
	require.NoError(t, err)
	for _, want := range []string{`-C \. test .* -fuzz \^FuzzUTF8\$`, `-C \./adapter/inner test .* -fuzz \^FuzzB\$`} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("make fuzz ran no go command that matches %s:\n%s", want, out)
		}
	}

	_, err = fuzz("false")
	require.ErrorContains(t, err, "exit status")
}
