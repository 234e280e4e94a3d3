package docs_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Each connection of aioredlock, written as JSON, is the node that the migration guide gives for it.
func TestAioredlock_Connections(t *testing.T) {
	t.Parallel()
	fromPython := strings.NewReplacer("'", `"`, "(", "[", ")", "]", "True", "true")
	for _, row := range pages.Rows(t, root, "aioredlock connection") {
		python, want := pages.Spans(row[0])[0], describeNode(t, pages.Spans(row[1])[0])
		if strings.Contains(python, "Sentinel(") {
			continue // a call, which has no JSON form
		}
		if got := describeNode(t, fromPython.Replace(python)); got != want {
			t.Errorf("%s = %s, want %s", python, got, want)
		}
	}
}

// A password in a URI is percent-decoded, so its own percent signs must be encoded.
func TestAioredlock_PercentInPassword(t *testing.T) {
	t.Parallel()
	for written, want := range map[string]string{"a%41": "aA", "a%2541": "a%41"} {
		node, err := redlock.ParseNode("redis://:" + written + "@localhost")
		require.NoError(t, err)
		require.Equal(t, "the password", node.Password, want)
	}
}

// describeNode decodes a node from JSON, and returns its address, credentials and TLS settings.
func describeNode(t *testing.T, text string) string {
	t.Helper()
	var cfg redlock.Config
	if err := json.Unmarshal([]byte(`{"nodes": [`+text+`]}`), &cfg); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	n := cfg.Nodes[0]
	return fmt.Sprint(n, n.Username, n.Password, n.TLS)
}

// The program in the migration guide works, and each form of a node has a vote: any two are enough.
func TestAioredlock_Program(t *testing.T) {
	t.Parallel()
	three := servers.StartN(t, servers.Default, 3, servers.Options{})
	program := buildBlock(t, section(t, "docs/migrating.md", "From aioredlock").Blocks()[1].Text,
		`"10.0.0.1", 6379`, fmt.Sprintf("%q, %d", loopback.Host, three[0].Port),
		`"10.0.0.2", "port": 6379`, fmt.Sprintf(`%q, "port": %d`, loopback.Host, three[1].Port),
		"10.0.0.3:6379", three[2].Addr,
	)
	requireWithoutEach(t, three, program, `^locked: true valid: true\n$`)
}

// With the options that the migration guide gives for a lock_timeout, Do ends its lock at that time. Without
// WithMaxHold, it does not.
func TestAioredlock_LockTimeout(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	synctest.Test(t, func(t *testing.T) {
		m := newBench(t).manager()
		work := func(context.Context, *redlock.Lock) error {
			time.Sleep(ttl + rtt)
			return nil
		}
		require.NoError(t, m.Do(t.Context(), key, work, redlock.WithTTL(ttl)))
		err := m.Do(t.Context(), key, work, redlock.WithTTL(ttl), redlock.WithMaxHold(ttl))
		require.ErrorIs(t, err, redlock.ErrExpired)
	})
}

// A lock that has expired is invalid, and is not acquired again although its resource is free.
func TestAioredlock_Expired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newBench(t).manager()
		lock, err := m.Lock(t.Context(), key, redlock.WithTTL(time.Second))
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		require.Equal(t, "Valid", lock.Valid(), false)
		require.ErrorIs(t, m.Extend(t.Context(), lock, 0), redlock.ErrExpired, redlock.ErrNotHeld)
		require.ErrorIs(t, m.Unlock(t.Context(), lock), redlock.ErrExpired, redlock.ErrNotHeld)
	})
}
