package docs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// readFile returns the text of a file, given its path from the top of the repository.
func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	require.NoError(t, err)
	return string(text)
}

// readAPI returns the sections of api.txt, by the name of their package.
func readAPI(t *testing.T) map[string]string {
	t.Helper()
	sections := make(map[string]string)
	for _, section := range strings.Split("\n"+readFile(t, "api.txt"), "\npackage ")[1:] {
		pkg, _, _ := strings.Cut(section, " ")
		sections[pkg] = section
	}
	return sections
}

// glob returns the paths from the top of the repository that match the patterns.
func glob(t *testing.T, patterns ...string) []string {
	t.Helper()
	var paths []string
	for _, pattern := range patterns {
		matches, err := filepath.Glob(filepath.Join(root, pattern))
		require.NoError(t, err)
		if len(matches) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, match := range matches {
			paths = append(paths, strings.TrimPrefix(filepath.ToSlash(match), root+"/"))
		}
	}
	return paths
}

// exists reports whether the repository has a file or a directory at path.
func exists(path string) bool {
	_, err := os.Stat(filepath.Join(root, path))
	return err == nil
}
