package servers

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Files describe a server that brings its own configuration, to which the harness adds nothing.
type Files struct {
	Contents map[string]string // by name in the server's working directory
	Args     []string

	// These tell the harness how to reach the server.
	Host           string
	Port           int
	User, Password string
}

// StartFromFiles is like [Start] for a server with its own configuration.
func StartFromFiles(t testing.TB, kind Kind, files Files) *Server {
	t.Helper()
	return Start(t, kind, Options{Password: files.Password, files: &files})
}

// write puts the files into dir. It enables the given settings where a comment offers them; see [busProtection].
func (f *Files) write(dir string, settings []string) error {
	for name, text := range f.Contents {
		for _, setting := range settings {
			text = strings.Replace(text, "# "+setting, setting, 1)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	return nil
}
