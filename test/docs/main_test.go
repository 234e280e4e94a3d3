// Package docs_test checks that the manual, README.md and docs/*.md, is true. It compiles and runs
// the code blocks, follows the links, and tries what the guides claim about ACLs, YAML files and
// other lock libraries. It also runs the deployments of examples/deploy. A test belongs here if an
// edit of a page or of those files can fix its failure.
//
// To run one test, in test/:
//
//	go test ./docs -run TestReferences_Links
//
// With -tags full, the tests that need a server run on every supported version.
package docs_test

import (
	"context"
	"log"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// root is the top of the repository.
const root = "../.."

// nodeTimeout keeps a slow machine from looking like a failed node.
const nodeTimeout = require.Deadline

func TestMain(m *testing.M) {
	logging.Disable()
	m.Run()
	if err := servers.Close(); err != nil {
		log.Fatal(err)
	}
}

// newManager returns a manager for real servers whose locks outlast the test.
func newManager(t *testing.T, cfg redlock.Config) *redlock.Manager {
	t.Helper()
	cfg.TTL = time.Minute
	cfg.NodeTimeout = nodeTimeout
	for i := range cfg.Nodes {
		cfg.Nodes[i].ConnectTimeout = nodeTimeout
	}
	return openManager(t, cfg)
}

// openManager returns a manager with exactly the given settings, which is closed when the test ends.
func openManager(t *testing.T, cfg redlock.Config) *redlock.Manager {
	t.Helper()
	m, err := redlock.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { m.Close(context.Background()) })
	return m
}

// section returns the text of a page from a heading to the next one of any level.
func section(t *testing.T, page, heading string) pages.Page {
	t.Helper()
	_, text, found := strings.Cut(readFile(t, page), "# "+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", page, heading)
	}
	text, _, _ = strings.Cut(text, "\n#")
	return pages.Page{Name: page, Text: text}
}
