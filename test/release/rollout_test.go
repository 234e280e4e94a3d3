package release_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
	"github.com/redlock-go/redlock/test/internal/versions"
)

// bothWays runs a test for each old version with its program and the current one, in both orders.
func bothWays(t *testing.T, old []string, test func(t *testing.T, first, second string)) {
	t.Helper()
	for _, version := range old {
		t.Run(version[:7]+" first", func(t *testing.T) {
			t.Parallel()
			test(t, program(t, version), program(t, versions.Current))
		})
		t.Run(version[:7]+" second", func(t *testing.T) {
			t.Parallel()
			test(t, program(t, versions.Current), program(t, version))
		})
	}
}

func startNodes(t *testing.T) (three []*servers.Server, uris string) {
	t.Helper()
	three = servers.StartN(t, servers.Default, 3, servers.Options{})
	return three, fmt.Sprintln(three[0].URI(), three[1].URI(), three[2].URI())
}

// Old and current processes exclude and wake each other, and resume each other's locks.
func TestRollout_ShareLocks(t *testing.T) {
	t.Parallel()
	_, nodes := startNodes(t)
	common := []string{"", "-given", "-forever", "-given -forever"}
	for _, version := range versions.Since(versions.BeforeFences) {
		variants := common
		if version != versions.BeforeFences {
			variants = append([]string{"-fenced", "-fenced -given"}, common...)
		}
		bothWays(t, []string{version}, func(t *testing.T, first, second string) {
			for _, flags := range variants {
				t.Run(flags, func(t *testing.T) {
					args := append(strings.Fields(flags), t.Name(), nodes)
					share(t, start(t, first, args...), start(t, second, args...))
				})
			}
		})
	}
}

// Old and current processes that all loop on one lock each get turns.
func TestRollout_NoStarvation(t *testing.T) {
	t.Parallel()
	_, nodes := startNodes(t)
	for _, version := range versions.Since(versions.BeforeFences) {
		t.Run(version[:7], func(t *testing.T) {
			args := []string{"-defaults", t.Name(), nodes}
			var all []*process
			for _, path := range slices.Repeat([]string{program(t, versions.Current), program(t, version)}, 3) {
				all = append(all, start(t, path, args...))
			}
			for _, p := range all {
				p.send("loop")
			}
			for i, p := range all {
				require.Equal(t, fmt.Sprint("the reply of process ", i), p.reply(), "served")
			}
		})
	}
}

// Old processes are writers: they wait for the readers, and the readers for them.
func TestRollout_Readers(t *testing.T) {
	t.Parallel()
	three, nodes := startNodes(t)
	parsed, err := redlock.ParseNodes(nodes)
	require.NoError(t, err)
	for i := range parsed {
		parsed[i].ConnectTimeout = require.Deadline
	}
	for _, version := range versions.Since(versions.BeforeFences) {
		t.Run(version[:7], func(t *testing.T) {
			m, err := redlock.New(redlock.Config{Nodes: parsed, TTL: time.Hour, NodeTimeout: require.Deadline})
			require.NoError(t, err)
			defer m.Close(t.Context())
			reader, err := m.TryLock(t.Context(), t.Name(), redlock.WithShared())
			require.NoError(t, err)
			awaitKey(t, three, t.Name(), 1)
			old := start(t, program(t, version), t.Name(), nodes)
			old.expect("try", "taken by \x1ereaders")
			old.expect("wait", "waiting")
			require.NoError(t, reader.Unlock(t.Context()))
			token := old.token()
			_, err = m.TryLock(t.Context(), t.Name(), redlock.WithShared())
			require.ErrorIs(t, err, redlock.ErrTaken)
			old.expect("unlock", token)
		})
	}
}

// Readers of two versions hold together. Each excludes the writers of the other version, and is excluded by them.
func TestRollout_MixedReaders(t *testing.T) {
	t.Parallel()
	for _, version := range versions.Since(versions.WithReaders) {
		t.Run(version[:7]+" first", func(t *testing.T) { readTogether(t, version, versions.Current) })
		t.Run(version[:7]+" second", func(t *testing.T) { readTogether(t, versions.Current, version) })
	}
}

// readTogether has a reader of the first version outlast one of the second, whose writer waits for both.
func readTogether(t *testing.T, first, second string) {
	t.Helper()
	three, nodes := startNodes(t)
	long := start(t, versions.Build(t, first, "reader"), "a", nodes)
	short := start(t, versions.Build(t, second, "reader"), "a", nodes)
	writer := start(t, program(t, second), "a", nodes)
	longToken := long.acquire()
	awaitKey(t, three, "a", 1)
	shortToken := short.acquire()
	long.expect("extend", longToken)
	short.expect("extend", shortToken)
	writer.expect("try", "taken by \x1ereaders")

	short.expect("unlock", shortToken)
	writer.expect("try", "taken by \x1ereaders")
	writer.expect("wait", "waiting")
	long.expect("extend", longToken)
	long.expect("unlock", longToken)
	token := writer.token()

	long.expect("try", "is taken")
	long.send("wait")
	writer.expect("extend", token)
	writer.expect("unlock", token)
	long.token()
}

// Clients with a hook that prefixes keys lock the same key in both versions. The version
// WithFences is left out because it bypasses hooks.
func TestRollout_PrefixHook(t *testing.T) {
	t.Parallel()
	withHooks := append(versions.Since(versions.WithRecipes), versions.BeforeFences)
	bothWays(t, withHooks, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		args := []string{"-hook=app:", "job", nodes}
		holder, other := start(t, first, args...), start(t, second, args...)
		token := holder.acquire()
		awaitKey(t, three, "app:job", 1)
		other.expect("try", "taken by "+token)
		holder.expect("extend", token)
		holder.expect("unlock", token)
		awaitKey(t, three, "app:job", 0)
	})
}

// A version without fencing tokens waits for a fenced lock, and can neither resume nor delete it.
func TestRollout_UnknownFence(t *testing.T) {
	t.Parallel()
	_, nodes := startNodes(t)
	holder := start(t, program(t, versions.Current), "-fenced", "a", nodes)
	old := start(t, program(t, versions.BeforeFences), "a", nodes)
	token := holder.acquire()
	old.expect("try", "taken by "+token)
	if reply := old.call("resume " + token); !strings.Contains(reply, "not held") {
		t.Errorf("resume = %q, want not held", reply)
	}
	old.expect("wait", "waiting")
	holder.expect("extend", token)
	holder.expect("unlock", token)
	token = old.token()
	old.expect("extend", token)
	holder.expect("try", "taken by "+token)
}

// share hands a lock over to the second process, kills that, and resumes the lock in the first.
func share(t *testing.T, first, second *process) {
	t.Helper()
	extended := func(token string) string {
		if strings.Contains(t.Name(), "-forever") {
			return "no expiry"
		}
		return token
	}
	token := first.acquire()
	second.expect("try", "taken by "+token)
	second.expect("wait", "waiting")
	first.expect("extend", extended(token))
	first.expect("unlock", token)
	token = second.token()
	second.kill()
	first.expect("resume "+token, token)
	first.expect("extend", extended(token))
	first.expect("unlock", token)
}

// awaitKey waits until EXISTS returns want on every server.
func awaitKey(t *testing.T, all []*servers.Server, key string, want int64) {
	t.Helper()
	for _, s := range all {
		require.Eventually(t, func() error {
			if got, err := s.Client.Exists(t.Context(), key).Result(); got != want || err != nil {
				return fmt.Errorf("EXISTS %s on %s = %d, %v; want %d", key, s.Addr, got, err, want)
			}
			return nil
		})
	}
}
