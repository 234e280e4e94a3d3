// Package release_test checks what a release promises: that the API and its errors stay as they are,
// that the release scripts work, that every published module installs, and that the new version can
// share nodes with earlier ones during a rollout. The tests need git and the full history.
//
// To run one test, in test/:
//
//	go test ./release -run TestAPI_Golden
package release_test

import (
	"errors"
	"log"
	"os"
	"path/filepath"
	"testing"

	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// root is the top of the repository.
const root = "../.."

func TestMain(m *testing.M) {
	logging.Disable()
	m.Run()
	if err := errors.Join(servers.Close(), removePrograms()); err != nil {
		log.Fatal(err)
	}
}

// stableDir returns an empty directory that has the same path in every run. The build cache is
// keyed by directory, so sources in a temporary one would be compiled again each time.
func stableDir(name string) (string, error) {
	dir, err := filepath.Abs(filepath.Join(root, ".bin", "release", name))
	if err != nil {
		return "", err
	}
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	return dir, os.MkdirAll(dir, 0o700)
}
