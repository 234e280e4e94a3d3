// Package release_test checks what a release promises: that the API and its errors stay as they are,
// that the release scripts work, that every published module installs, and that the new version can
// share nodes with the previous one during a rollout. The tests need git and the full history.
//
// To run one test, in test/:
//
//	go test ./release -run TestAPI_Golden
package release_test

import (
	"log"
	"testing"

	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// root is the top of the repository.
const root = "../.."

func TestMain(m *testing.M) {
	logging.Disable()
	m.Run()
	if err := servers.Close(); err != nil {
		log.Fatal(err)
	}
}
