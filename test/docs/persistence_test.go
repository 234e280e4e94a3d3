package docs_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const (
	savedKeys    = 100
	oldSnapshots = "save 3600 1"
)

// oldSettings differ from each of the advised ones.
var oldSettings = []string{"appendfsync everysec", oldSnapshots, "maxmemory-policy volatile-lru", "timeout 300"}

// The steps of "A server that is in use" in docs/operations.md apply the advised settings without a restart. The
// server then keeps both its data and the settings through one. The blocks alone leave its snapshots on.
func TestPersistence_ExistingData(t *testing.T) {
	t.Parallel()
	steps := section(t, "docs/operations.md", "A server that is in use")
	blocks := steps.Blocks()
	require.Equal(t, "blocks in the section", len(blocks), 2)
	commands := strings.Split(blocks[0].Text, "\n")
	isOther := func(span string) bool { return !strings.HasPrefix(span, "aof_") }
	awaited := slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(pages.Spans(steps.Prose()), isOther))))
	require.Equal(t, "awaited fields", len(awaited), 4)
	const endSnapshots = `CONFIG SET save ""`
	require.Equal(t, "the prose has "+endSnapshots, slices.Contains(pages.Spans(steps.Prose()), endSnapshots), true)

	for _, kind := range servers.All() {
		for _, keepSnapshots := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/keepSnapshots=%t", kind, keepSnapshots), func(t *testing.T) {
				t.Parallel()
				server := startWithSnapshot(t, kind)
				require.NoError(t, runCommand(t, server, commands[0]).Err())
				require.Eventually(t, func() error {
					info, err := runCommand(t, server, commands[1]).Text()
					for _, field := range awaited {
						if !strings.Contains(info, field) {
							return fmt.Errorf("the reply lacks %s: %v", field, err)
						}
					}
					return nil
				})
				want := advisedSettings(t, "quorum")
				if keepSnapshots {
					want[slices.Index(want, `save ""`)] = oldSnapshots
				} else {
					require.NoError(t, runCommand(t, server, endSnapshots).Err())
				}
				for line := range strings.Lines(blocks[1].Text) {
					require.NoError(t, runCommand(t, server, line).Err())
				}
				require.NoError(t, checkSettings(t, server, want))
				require.NoError(t, server.Client.Set(t.Context(), "after the snapshot", 1, 0).Err())
				require.Equal(t, "keys after a restart", restart(t, server), savedKeys+1)
				require.NoError(t, checkSettings(t, server, want))
			})
		}
	}
}

// The advised settings empty a server if they are only added to its file.
func TestPersistence_FileAlone(t *testing.T) {
	t.Parallel()
	server := startWithSnapshot(t, servers.Redis70)
	require.Equal(t, "keys after a plain restart", restart(t, server), savedKeys)
	addToFile(t, server, advisedSettings(t, "quorum"))
	require.Equal(t, "keys after the settings alone", restart(t, server), 0)
}

// CONFIG REWRITE, which Sentinel sends with each change of role, undoes the settings that are only in the file.
func TestPersistence_FileRewritten(t *testing.T) {
	t.Parallel()
	server := startWithSnapshot(t, servers.Redis70)
	addToFile(t, server, advisedSettings(t, "quorum"))
	require.NoError(t, server.Client.ConfigRewrite(t.Context()).Err())
	server.Restart(t)
	require.NoError(t, checkSettings(t, server, oldSettings))
}

func startWithSnapshot(t *testing.T, kind servers.Kind) *servers.Server {
	t.Helper()
	server := servers.Start(t, kind, servers.Options{Config: oldSettings})
	for i := range savedKeys {
		require.NoError(t, server.Client.Set(t.Context(), fmt.Sprint("key:", i), i, 0).Err())
	}
	require.NoError(t, server.Client.Save(t.Context()).Err())
	return server
}

// addToFile appends settings to the server's configuration file.
func addToFile(t *testing.T, server *servers.Server, settings []string) {
	t.Helper()
	file := filepath.Join(server.Client.ConfigGet(t.Context(), "dir").Val()["dir"], "server.conf")
	old, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, append(old, strings.Join(settings, "\n")+"\n"...), 0o600))
}

// restart restarts the server, and returns the number of its keys.
func restart(t *testing.T, server *servers.Server) int64 {
	t.Helper()
	server.Restart(t)
	keys, err := server.Client.DBSize(t.Context()).Result()
	require.NoError(t, err)
	return keys
}
