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

// Each step of the workflow is a target that the Makefile has, or an action that is pinned to a commit.
func TestWorkflow_Steps(t *testing.T) {
	t.Parallel()
	workflow, err := os.ReadFile(filepath.Join(root, ".github/workflows/ci.yml"))
	require.NoError(t, err)
	pinned := regexp.MustCompile(`^[\w-]+/[\w-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+$`)
	var targets []string
	for _, step := range regexp.MustCompile(`(?m)^ +- (?:uses|run): (.*)$`).FindAllStringSubmatch(string(workflow), -1) {
		if args, isMake := strings.CutPrefix(step[1], "make "); isMake {
			targets = append(targets, strings.Fields(args)...)
		} else if !pinned.MatchString(step[1]) {
			t.Errorf("the step %q is neither a make target nor an action that is pinned to a commit", step[1])
		}
	}
	if len(targets) == 0 {
		t.Fatal("the workflow runs no make target")
	}
	if i := slices.Index(targets, "ubuntu"); i < 0 || i > slices.Index(targets, "test-all") {
		t.Errorf("targets = %q, want ubuntu before test-all, which needs Redis and user namespaces", targets)
	}
	shell{t: t, dir: root}.run("make", append([]string{"-n"}, targets...)...)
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
