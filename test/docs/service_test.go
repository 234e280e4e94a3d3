//go:build unix

package docs_test

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The example service replies as the guide's session shows, without a server and with one.
// SIGTERM then ends it with status 0.
func TestService_Session(t *testing.T) {
	t.Parallel()
	sessions := pages.Blocks(t, root, "console")
	require.Equal(t, "the number of sessions", len(sessions), 1)
	steps := strings.Split("\n"+sessions[0].Text, "\n$ ")[1:]
	program := filepath.Join(t.TempDir(), "service")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", program, strings.TrimPrefix(steps[0], "go run "))
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	server := servers.Start(t, servers.Default, servers.Options{})
	for _, env := range [][]string{nil, {"REDLOCK_NODES=" + server.URI()}} {
		service, addr := startService(t, program, env)
		for _, step := range steps[1:] {
			command, want, _ := strings.Cut(step, "\n")
			require.Equal(t, command, curl(t, strings.Replace(command, "localhost:8080", addr, 1)), want)
		}
		require.NoError(t, service.Process.Signal(syscall.SIGTERM))
		require.NoError(t, service.Wait())
	}
	stats, err := server.Client.Info(t.Context(), "commandstats").Result()
	require.NoError(t, err)
	require.Equal(t, "the server was used", strings.Contains(stats, "cmdstat_evalsha:"), true)
}

// startService starts program on a free port, and returns it with the address that it has logged.
func startService(t *testing.T, program string, env []string) (service *exec.Cmd, addr string) {
	t.Helper()
	service = exec.CommandContext(t.Context(), program)
	service.Env = append([]string{"ADDR=127.0.0.1:0"}, env...)
	log, logWriter, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { log.Close() })
	service.Stderr = logWriter
	require.NoError(t, service.Start())
	require.NoError(t, logWriter.Close())
	for lines := bufio.NewScanner(log); lines.Scan(); {
		t.Log(lines.Text())
		if _, addr, found := strings.Cut(lines.Text(), "msg=listening addr="); found {
			return service, addr
		}
	}
	t.Fatal("the service has exited:", service.Wait())
	return nil, ""
}

// curl does what a command line of the form "curl [-X METHOD] URL" does, and returns the body.
func curl(t *testing.T, command string) string {
	t.Helper()
	words := strings.Fields(command)
	method := http.MethodGet
	if flag := slices.Index(words, "-X"); flag >= 0 {
		method = words[flag+1]
	}
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+words[len(words)-1], nil)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return strings.TrimSpace(string(body))
}
