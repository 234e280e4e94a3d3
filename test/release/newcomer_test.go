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

// copyExample copies the example service's Go files to an empty directory, and tests them with its README's commands.
func copyExample(repo shell) {
	t := repo.t
	t.Helper()
	project := repo.in(t.TempDir())
	require.NoError(t, os.CopyFS(project.dir, os.DirFS(filepath.Join(root, "examples", "service"))))
	for _, name := range []string{"go.mod", "go.sum"} {
		require.NoError(t, os.Remove(filepath.Join(project.dir, name)))
	}
	if out := runCommandsOf(project, "examples/service/README.md"); !strings.Contains(out, "PASS\n") {
		t.Errorf("the output is %q, want tests that pass", out)
	}
}

// useCheckout vendors the library from a directory with the guide's commands, and builds the README's program
// without that directory.
func useCheckout(repo shell) {
	t := repo.t
	t.Helper()
	parent := t.TempDir()
	checkout := filepath.Join(parent, "redlock")
	require.NoError(t, os.Symlink(repo.dir, checkout))
	project := repo.in(filepath.Join(parent, "hello")).with("GOVCS=*:off") // the library is not published
	require.NoError(t, os.Mkdir(project.dir, 0o700))
	program := pages.Blocks(t, root, "go")[0].Text
	require.NoError(t, os.WriteFile(filepath.Join(project.dir, "main.go"), []byte(program), 0o600))
	project.run("go", "mod", "init", "example.com/hello")
	for _, block := range pages.Blocks(t, root, "text") {
		if strings.HasPrefix(block.Text, "go mod edit") {
			project.run("sh", "-ec", block.Text)
		}
	}
	require.NoError(t, os.Remove(checkout))
	project.run("go", "build")
}

// runCommandsOf runs the blocks of sh on a page, and returns their output.
func runCommandsOf(project shell, page string) string {
	project.t.Helper()
	var script strings.Builder
	for _, block := range pages.ReadFile(project.t, root, page).Blocks() {
		if block.Language == "sh" {
			script.WriteString(block.Text + "\n")
		}
	}
	return project.run("sh", "-ec", script.String())
}
