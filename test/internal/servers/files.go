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
	TLS            *TLS // nil for a plain port; only its CA is used
}

// StartFromFiles is like [Start] for a server with its own configuration.
func StartFromFiles(t testing.TB, kind Kind, files Files) *Server {
	t.Helper()
	return Start(t, kind, Options{Password: files.Password, TLS: files.TLS, files: &files})
}

// EditFile replaces the text of a file in the server's working directory with the result of edit.
func (s *Server) EditFile(t testing.TB, name string, edit func(text string) string) {
	t.Helper()
	path := filepath.Join(s.dir, name)
	text, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, []byte(edit(string(text))), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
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
