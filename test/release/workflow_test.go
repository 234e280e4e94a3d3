package release_test

import (
	"os"
	"path/filepath"
	"regexp"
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
	shell{t: t, dir: root}.run("make", append([]string{"-n"}, targets...)...)
}
