//go:build unix

// Package cli_test runs the redlock command as a process against real servers.
package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/test/internal/servers"
)

const password = "hush-hush"

var binDir string // contains the command

func TestMain(m *testing.M) {
	// Children would inherit signals that nohup or a background shell ignores, but not handled ones.
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
	os.Exit(buildAndRun(m))
}

func buildAndRun(m *testing.M) int {
	var err error
	binDir, err = os.MkdirTemp("", "redlock-cli")
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer os.RemoveAll(binDir)
	if out, err := exec.Command("go", "-C", "../../cmd/redlock", "build", "-o", binDir).CombinedOutput(); err != nil {
		fmt.Printf("%v\n%s", err, out)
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
	b := &bed{T: t, dir: t.TempDir()}
	for range n {
		b.add(servers.Options{Password: password})
	}
	return b
}

func (b *bed) add(options servers.Options) *servers.Server {
	s := servers.Start(b.T, servers.Installed, options)
	b.servers = append(b.servers, s)
	b.nodes = strings.TrimSpace(b.nodes + " " + s.URI())
	return s
}

func (b *bed) write(name, text string) {
	b.Helper()
	if err := os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o700); err != nil {
		b.Fatal(err)
	}
}

// hold makes another process the holder of "job".
func (b *bed) hold() *process {
	b.Helper()
	p := b.start(`redlock run job -- sh -c 'echo ready; read line; exit 7'`)
	p.expect("ready")
	return p
}

// wantKeys checks how many servers have the lock "job".
func (b *bed) wantKeys(want int64) {
	b.Helper()
	var got int64
	for _, s := range b.servers {
		got += s.Client.Exists(b.Context(), "job").Val()
	}
	if got != want {
		b.Errorf("%d servers have the lock, want %d", got, want)
	}
}
