package docs_test

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// A nodeAt returns a node for the server at a URI.
type nodeAt func(t *testing.T, uri string) redlock.Node

// accesses are the two ways in which a manager reaches a server.
var accesses = map[string]nodeAt{"URI": uriNode, "client": clientNode}

func uriNode(t *testing.T, uri string) redlock.Node {
	t.Helper()
	node, err := redlock.ParseNode(uri)
	require.NoError(t, err)
	return node
}

func clientNode(t *testing.T, uri string) redlock.Node {
	t.Helper()
	options, err := redis.ParseURL(uri)
	require.NoError(t, err)
	client := redis.NewClient(options)
	t.Cleanup(func() { client.Close() })
	return redlock.Client(client)
}
