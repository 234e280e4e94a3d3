package release_test

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// followREADME saves the README's program in an empty directory, and runs it with the README's commands.
func followREADME(repo shell) {
	t := repo.t
	t.Helper()
	server := servers.Start(t, servers.Default, servers.Options{})
	before, after, found := strings.Cut(pages.Blocks(t, root, "go")[0].Text, "localhost:6379")
	require.Equal(t, "the program names its server", found, true)
	project := repo.in(t.TempDir())
	require.NoError(t, os.WriteFile(filepath.Join(project.dir, "main.go"), []byte(before+server.Addr+after), 0o600))
	require.Equal(t, "the output", runCommandsOf(project, "README.md"), "holding invoice:42")
}

// followGuide copies the example service to an empty directory, and tests it with the guide's commands.
func followGuide(repo shell) {
	t := repo.t
	t.Helper()
	project := repo.in(t.TempDir())
	require.NoError(t, os.CopyFS(project.dir, os.DirFS(filepath.Join(root, "examples", "service"))))
	if out := runCommandsOf(project, "docs/guide.md"); !strings.Contains(out, "PASS\n") {
		t.Errorf("the output is %q, want tests that pass", out)
	}
}

// runCommandsOf runs the blocks of sh on a page, and returns their output.
func runCommandsOf(project shell, page string) string {
	project.t.Helper()
	var script strings.Builder
	for _, block := range pages.Blocks(project.t, root, "sh") {
		if block.Page == page {
			script.WriteString(block.Text + "\n")
		}
	}
	return project.run("sh", "-ec", script.String())
}
