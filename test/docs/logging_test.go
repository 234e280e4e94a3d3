package docs_test

import (
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Without WithLogger, a process logs each warning about a setting once, and nothing else. It takes a process of its
// own to show that.
func TestLogging_Default(t *testing.T) {
	t.Parallel()
	const variable = "REDLOCK_TEST_EVICTING"
	if uri := os.Getenv(variable); uri != "" {
		provokeLogs(t, uri)
		return
	}
	s := servers.Start(t, servers.Default, servers.Options{Config: []string{"maxmemory-policy allkeys-lru"}, Young: true})
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestLogging_Default$")
	child.Env = append(os.Environ(), variable+"="+s.URI())
	out, err := child.CombinedOutput()
	for phrase, want := range map[string]int{
		"localhost is used": 1, "allkeys-lru can evict": 1, "+info": 1, "redlock:": 3,
	} {
		if got := strings.Count(string(out), phrase); err != nil || got != want {
			t.Errorf("the process returned %v and logged %q %d times, want %d:\n%s", err, phrase, got, want, out)
		}
	}
}

func provokeLogs(t *testing.T, uri string) {
	t.Helper()
	redlocktest.New(t, 2) // an even number
	users := []string{"locker on >a ~* +@all -@dangerous"}
	denying := servers.Start(t, servers.Default, servers.Options{Users: users, Young: true})
	withoutInfo, _ := redlock.Open("redis://locker:a@" + denying.Addr)
	require.NoError(t, withoutInfo.Ping(t.Context()))
	require.NoError(t, withoutInfo.Close(t.Context()))
	_, err := redlock.New(redlock.Config{Nodes: []redlock.Node{{Host: "a"}, {Host: "b"}}},
		redlock.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	for range 2 {
		_, err := redlock.Open() // it does not connect
		require.NoError(t, err)
		m, err := redlock.Open(uri)
		require.NoError(t, err)
		require.NoError(t, m.Admit(t.Context()))
		_, err = m.Lock(t.Context(), "lost")
		require.NoError(t, err)
		require.NoError(t, m.ForceUnlock(t.Context(), "lost"))
		require.NoError(t, m.Close(t.Context()))
	}
}
