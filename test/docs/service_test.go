//go:build unix

package docs_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const serviceDir = "examples/service"

// The example service replies as the guide's session shows, without a server and with one.
// SIGTERM then ends it with status 0.
func TestService_Session(t *testing.T) {
	t.Parallel()
	sessions := pages.Blocks(t, root, "console")
	require.Equal(t, "the number of sessions", len(sessions), 1)
	steps := strings.Split("\n"+sessions[0].Text, "\n$ ")[1:]
	require.Equal(t, "the first command", steps[0], "go run -C "+serviceDir+" .")
	program := buildService(t)
	server := servers.Start(t, servers.Default, servers.Options{})
	for _, env := range [][]string{nil, {"REDLOCK_NODES=" + server.URI()}} {
		service, addr := startService(t, program, env)
		for _, step := range steps[1:] {
			command, want, _ := strings.Cut(step, "\n")
			require.Equal(t, command, curl(t, strings.Replace(command, "localhost:8080", addr, 1)), want)
		}
		stopService(t, service)
	}
	stats, err := server.Client.Info(t.Context(), "commandstats").Result()
	require.NoError(t, err)
	require.Equal(t, "the server was used", strings.Contains(stats, "cmdstat_evalsha:"), true)
}

// The example service uses the cache at CACHE_URL. It starts and answers while that server is down, and stores
// entries again after a restart. Requests are repeated, because a call of the cache can time out on a busy machine.
func TestService_Cache(t *testing.T) {
	t.Parallel()
	program := buildService(t)
	server := servers.Start(t, servers.Default, servers.Options{})
	env := []string{"REDLOCK_NODES=" + server.URI(), "CACHE_URL=" + server.URI()}
	document := func(addr string, id int) string {
		return curl(t, fmt.Sprintf("curl %s/invoices/%d/document", addr, id))
	}
	awaitStore := func(addr string, id int) {
		t.Helper()
		want := fmt.Sprint("Invoice ", id)
		require.Eventually(t, func() error {
			require.Equal(t, "the document", document(addr, id), want)
			if got, err := server.Client.Get(t.Context(), fmt.Sprint("document:", id)).Result(); got != want {
				return fmt.Errorf("the entry = %q, %v, want %q", got, err, want)
			}
			return nil
		})
	}

	first, firstAddr := startService(t, program, env)
	require.Eventually(t, func() error {
		const entry = "stored by the test" // in each attempt, because a miss overwrites it
		require.NoError(t, server.Client.Set(t.Context(), "document:1", entry, 0).Err())
		if got := document(firstAddr, 1); got != entry {
			return fmt.Errorf("the document = %q, want %q", got, entry)
		}
		return nil
	})
	awaitStore(firstAddr, 2)

	server.Kill(t)
	second, secondAddr := startService(t, program, env)
	require.Equal(t, "the document in the outage", document(firstAddr, 1), "Invoice 1")
	require.Equal(t, "the document after a start in the outage", document(secondAddr, 1), "Invoice 1")

	server.Restart(t)
	awaitStore(firstAddr, 3)
	awaitStore(secondAddr, 4)
	stopService(t, first)
	stopService(t, second)
}

// The example service exports the four gauges of its job.
func TestService_Metrics(t *testing.T) {
	t.Parallel()
	program := buildService(t)
	server := servers.Start(t, servers.Default, servers.Options{})
	nodes, err := redlock.ParseNodes(server.URI())
	require.NoError(t, err)
	m := newManager(t, redlock.Config{Nodes: nodes, KeyPrefix: "lock:"})
	job := recipes.Job{Manager: m, Name: "reminders", Period: time.Minute}
	_, err = job.RunKey(t.Context(), "by hand", func(context.Context, *redlock.Lock) error { return nil })
	require.NoError(t, err)

	service, addr := startService(t, program, []string{"REDLOCK_NODES=" + server.URI()})
	gauge := regexp.MustCompile(`(?m)^redlock_job_\w+\{.*redlock_job_name="reminders"`)
	require.Eventually(t, func() error {
		if got := gauge.FindAllString(curl(t, "curl "+addr+"/metrics"), -1); len(got) != 4 {
			return fmt.Errorf("the gauges of the job = %q, want 4", got)
		}
		return nil
	})
	stopService(t, service)
}

// buildService compiles the example service, and returns the path of the program.
func buildService(t *testing.T) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "service")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", serviceDir, "-o", program, ".")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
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
			go io.Copy(io.Discard, log) // a full pipe would block the service
			return service, addr
		}
	}
	t.Fatal("the service has exited:", service.Wait())
	return nil, ""
}

// stopService sends SIGTERM, and requires that the service exits with status 0.
func stopService(t *testing.T, service *exec.Cmd) {
	t.Helper()
	require.NoError(t, service.Process.Signal(syscall.SIGTERM))
	require.NoError(t, service.Wait())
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
