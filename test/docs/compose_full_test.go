//go:build full

package docs_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The two commands for development start a quorum on loopback ports, for which doctor warns only of the shared host.
// It keeps its locks when the containers are recreated.
//
// The test runs alone, because doctor also warns of a slow server.
func TestDeploy_Compose(t *testing.T) {
	dir, config := copyComposeFolder(t)
	compose := newCompose(t, dir)
	commands := deployCommands(t, "For development")
	require.Equal(t, "the program", strings.Join(commands[0][:2], " "), "docker compose")
	t.Cleanup(func() { compose("down", "-v") })
	start := func() {
		compose(commands[0][2:]...)
		for _, node := range config.Nodes {
			m := newManager(t, redlock.Config{Nodes: []redlock.Node{node}})
			require.Eventually(t, func() error { return m.Ping(t.Context()) })
		}
	}

	start()
	for i, service := range []string{"a", "b", "c"} {
		require.Equal(t, "the address of "+service, compose("port", service, "6379"), loopback.Addr(config.Nodes[i].Port))
	}
	problems := runDoctor(t, buildCommand(t), dir, commands[1])
	require.Equal(t, "problems in "+problems, strings.Count(problems, "\n"), 3)
	require.Equal(t, "shared hosts in "+problems, strings.Count(problems, "warning: the same host"), 3)

	lock, err := newManager(t, config).TryLock(t.Context(), "job", redlock.WithFence(), redlock.WithNoExpiry())
	require.NoError(t, err)
	compose("down")
	start()
	state, err := newManager(t, config).Inspect(t.Context(), "job")
	require.NoError(t, err)
	require.Equal(t, "the holder", state.Token, lock.Token())
}

// copyComposeFolder copies the folder of the quorum, with free ports. The name of the copy is that of the project.
func copyComposeFolder(t *testing.T) (dir string, config redlock.Config) {
	dir = filepath.Join(t.TempDir(), "redlock-"+strings.ToLower(rand.Text()))
	require.NoError(t, os.Mkdir(dir, 0o755))
	var pairs []string
	for _, port := range []string{":7001", ":7002", ":7003"} {
		pairs = append(pairs, port, fmt.Sprint(":", loopback.Port()))
	}
	ports := strings.NewReplacer(pairs...)
	for _, file := range glob(t, deployDir+"quorum/*") {
		require.NoError(t, os.WriteFile(filepath.Join(dir, path.Base(file)), []byte(ports.Replace(readFile(t, file))), 0o644))
	}
	return dir, decodeConfig(t, ports.Replace(readFile(t, deployDir+"quorum/redlock.compose.yaml")))
}

// newCompose returns a function that runs Compose in dir, with a local image, and returns its output.
func newCompose(t *testing.T, dir string) func(args ...string) string {
	image, err := servers.Default.Image()
	if err != nil {
		t.Skip("this test needs Docker and an image: ", err)
	}
	program := []string{"docker", "compose"}
	if exec.Command("docker", "compose", "version").Run() != nil {
		program = []string{"docker-compose"}
	}
	if _, err := exec.LookPath(program[0]); err != nil {
		t.Skip("this machine has neither docker compose nor docker-compose")
	}
	return func(args ...string) string {
		t.Helper()
		var stderr strings.Builder
		compose := exec.Command(program[0], slices.Concat(program[1:], args)...)
		compose.Dir = dir
		compose.Env = append(compose.Environ(),
			"REDIS_IMAGE="+image, "COMPOSE_FILE=compose.yaml", "COMPOSE_PROJECT_NAME="+filepath.Base(dir))
		compose.Stderr = &stderr
		out, err := compose.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s", compose, err, &stderr)
		}
		return strings.TrimSpace(string(out))
	}
}
