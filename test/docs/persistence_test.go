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

const savedKeys = 100

// The steps of "Server settings" in docs/deployment.md keep the data of a server. The settings alone do not.
func TestPersistence_ExistingData(t *testing.T) {
	t.Parallel()
	_, text, _ := strings.Cut(readFile(t, "docs/deployment.md"), "## Server settings\n")
	text, _, _ = strings.Cut(text, "\n#")
	section := pages.Page{Text: text}
	blocks := section.Blocks()
	require.Equal(t, "blocks in the section", len(blocks), 2)
	commands, settings := strings.Split(blocks[0].Text, "\n"), blocks[1].Text
	isOther := func(span string) bool { return !strings.HasPrefix(span, "aof_") }
	awaited := slices.DeleteFunc(pages.Spans(section.Prose()), isOther)

	for _, kind := range servers.All() {
		t.Run(kind.Name, func(t *testing.T) {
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
			require.Equal(t, "keys after all steps", restartWith(t, server, settings), savedKeys)
		})
	}
	server := startWithSnapshot(t, servers.Redis70)
	require.Equal(t, "keys after a plain restart", restartWith(t, server, ""), savedKeys)
	require.Equal(t, "keys after the settings alone", restartWith(t, server, settings), 0)
}

func startWithSnapshot(t *testing.T, kind servers.Kind) *servers.Server {
	t.Helper()
	server := servers.Start(t, kind, servers.Options{})
	for i := range savedKeys {
		require.NoError(t, server.Client.Set(t.Context(), fmt.Sprint("key:", i), i, 0).Err())
	}
	require.NoError(t, server.Client.Save(t.Context()).Err())
	return server
}

// restartWith adds settings to the configuration file, restarts the server, and returns the number of its keys.
func restartWith(t *testing.T, server *servers.Server, settings string) int64 {
	t.Helper()
	file := filepath.Join(server.Client.ConfigGet(t.Context(), "dir").Val()["dir"], "server.conf")
	old, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, append(old, settings+"\n"...), 0o600))
	server.Restart(t)
	keys, err := server.Client.DBSize(t.Context()).Result()
	require.NoError(t, err)
	return keys
}
