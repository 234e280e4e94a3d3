//go:build unix

// Package cli_test runs the redlock command as a process against real servers. A test belongs here
// if it is about what a shell user sees: arguments, output, exit status, signals and terminals.
//
// The comparison with flock(1), the tests of scale, and those that watch a lock expire have the
// build tag "full".
package cli_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/command"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const (
	password     = "hush-hush"
	restartGuard = time.Hour

	// shortTTL is for the tests that must outlast a TTL.
	shortTTL = 5 * time.Second

	// builtCommand is the variable in which a second instance of these tests gets its binDir.
	builtCommand = "REDLOCK_TEST_BUILT_COMMAND"
)

var binDir string // contains the command

// bedServer describes the servers of newBed, which are started ahead of time.
var bedServer = servers.Options{Password: password}

func TestMain(m *testing.M) {
	logging.Disable()
	binDir = os.Getenv(builtCommand)
	if binDir != "" {
		cleanUpOnInterrupt()
		os.Exit(m.Run())
	}
	os.Exit(buildAndRun(m))
}

func buildAndRun(m *testing.M) (status int) {
	var err error
	binDir, err = os.MkdirTemp("", "redlock-cli")
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer os.RemoveAll(binDir)
	cleanUpOnInterrupt()
	stopReserve := servers.StartAhead(servers.Installed, 64, bedServer)
	defer func() {
		if err := stopReserve(); err != nil {
			fmt.Println(err)
			status = 1
		}
	}()
	if err := command.Build("../..", binDir); err != nil {
		fmt.Println(err)
		return 1
	}
	return m.Run()
}

// A bed is a working directory and the nodes that REDLOCK_NODES lists there.
type bed struct {
	*testing.T
	dir     string
	nodes   string
	servers []*servers.Server
}

// newBed makes the test parallel, and starts n servers that require a password.
func newBed(t *testing.T, n int) *bed {
	t.Parallel()
	return newSerialBed(t, n)
}

// newSerialBed is newBed without t.Parallel. It is for a short test that a pause of a second would fail.
func newSerialBed(t *testing.T, n int) *bed {
	b := &bed{T: t, dir: t.TempDir()}
	for range n {
		b.add(bedServer)
	}
	return b
}

func (b *bed) add(options servers.Options) *servers.Server {
	s := servers.Start(b.T, servers.Installed, options)
	b.servers = append(b.servers, s)
	b.nodes = strings.TrimSpace(b.nodes + " " + s.URI())
	return s
}

// addYoung is add without the wait for the server's grace period, for a command that may wait itself.
func (b *bed) addYoung(options servers.Options) *servers.Server {
	options.Young = true
	return b.add(options)
}

func (b *bed) write(name, text string) {
	b.Helper()
	// A child that another test forks meanwhile would have the file open, so executing it could fail with ETXTBSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	require.NoError(b, os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o700))
}

// need skips the test unless the system has a tool that runs a command, with the given options. BusyBox lacks some.
func (b *bed) need(tool string) {
	b.Helper()
	if out, err := b.command(tool + " true").CombinedOutput(); err != nil {
		b.Skipf("this machine lacks %q; install GNU coreutils and util-linux\n%s", tool, out)
	}
}

// hold makes another process the holder of "job". Its lock does not expire during a test, so a
// successor shows that it was released.
func (b *bed) hold() *process {
	b.Helper()
	p := b.start(`redlock run --ttl 1h job -- sh -c 'echo ready; read line; exit 7'`)
	p.expect("ready")
	return p
}

// requireKeys requires that want servers have the lock "job".
func (b *bed) requireKeys(want int64) {
	b.Helper()
	var got int64
	for _, s := range b.servers {
		n, err := s.Client.Exists(b.Context(), "job").Result()
		require.NoError(b, err)
		got += n
	}
	require.Equal(b, "the number of servers with the lock", got, want)
}

// writeRenewing writes config.json, with which a lock is renewed ten times a second. A loss is then
// noticed soon, and a renewal may be late by most of the TTL.
func (b *bed) writeRenewing(ttl time.Duration) {
	b.Helper()
	b.write("config.json", fmt.Sprintf(`{"nodes": %q, "ttl": %q, "renew_interval": "100ms"}`, b.nodes, ttl))
}

// writePatient writes patient.json, for a command that must hear from every node. By default, it waits only 250 ms
// for a slow minority.
func (b *bed) writePatient() {
	b.Helper()
	b.write("patient.json", fmt.Sprintf(`{"nodes": %q, "node_timeout": "1m"}`, b.nodes))
}

// writeGuarded writes guard.yaml, which has a restart guard.
func (b *bed) writeGuarded() {
	b.Helper()
	b.write("guard.yaml", fmt.Sprintf("nodes: %q\nrestart_guard: %v\n", b.nodes, restartGuard))
}

// admit ends the quarantine of the nodes under guard.yaml.
func (b *bed) admit() {
	b.Helper()
	nodes, err := redlock.ParseNodes(b.nodes)
	require.NoError(b, err)
	for i := range nodes {
		nodes[i].ConnectTimeout = require.Deadline
	}
	m, err := redlock.New(redlock.Config{Nodes: nodes, RestartGuard: restartGuard, NodeTimeout: require.Deadline})
	require.NoError(b, err)
	defer m.Close(b.Context())
	servers.Admit(b, m)
}

// runAdmit is like [servers.Admit] for a command line with "redlock admit". It requires that texts appear in order.
func (b *bed) runAdmit(line string, texts ...string) {
	b.Helper()
	require.Eventually(b, func() error {
		p := b.start(line)
		if p.status() != 0 || strings.Contains(p.output, "warning") {
			return errors.New(p.output)
		}
		p.wait(0, texts...)
		return nil
	})
}
