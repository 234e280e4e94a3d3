package release_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// The versions of the library that package process is compiled with.
const (
	beforeFences = "216a9f72d391239c8e454deb288d229d8c710693"
	withFences   = "1855f2108bbfd63449b1161357c352ebbf538dc9" // and with the restart guard
	withRecipes  = "1fa0f1c989df9c3feebbcf7a6b132b756de16d99" // and with clusters
	withQueue    = "465bf0eb32bb49510688d9f9f6465dbe02e8bf36"
	current      = "current" // the working tree
)

var (
	programsMu sync.Mutex
	programs   = make(map[string]string) // paths by version; guarded by programsMu
)

// program returns the path of package process, compiled with a version of the library.
func program(t *testing.T, version string) string {
	t.Helper()
	programsMu.Lock()
	defer programsMu.Unlock()
	if path, ok := programs[version]; ok {
		return path
	}
	source, err := filepath.Abs("process/main.go")
	require.NoError(t, err)
	dir, err := stableDir(version)
	require.NoError(t, err)
	module := shell{t: t, dir: root}
	if version != current {
		requireHistory(t)
		module.run("sh", "-c", `git archive "$0" | tar -x -C "$1"`, version, dir)
		module = module.in(dir)
	}
	path := filepath.Join(dir, "process")
	module.run("go", "build", "-ldflags=-s -w", "-o", path, source)
	programs[version] = path
	return path
}

// removePrograms removes the programs and their sources.
func removePrograms() (err error) {
	programsMu.Lock()
	defer programsMu.Unlock()
	for _, path := range programs {
		err = errors.Join(err, os.RemoveAll(filepath.Dir(path)))
	}
	return err
}

// A process is a running program. It replies to each command with one line.
type process struct {
	t    *testing.T
	in   io.Writer
	out  *bufio.Scanner
	kill func()
}

// start starts a program that is killed when the test ends, or when it hangs.
func start(t *testing.T, program string, args ...string) *process {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*require.Deadline)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	kill := func() {
		cancel()
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	return &process{t: t, in: in, out: bufio.NewScanner(out), kill: kill}
}

func (p *process) send(command string) { fmt.Fprintln(p.in, command) }

// reply returns the next line of output, or "" if the process has ended.
func (p *process) reply() string {
	p.out.Scan()
	return p.out.Text()
}

// call sends a command and returns the reply.
func (p *process) call(command string) string {
	p.send(command)
	return p.reply()
}

// expect sends a command and requires the reply want.
func (p *process) expect(command, want string) {
	p.t.Helper()
	require.Equal(p.t, "the reply to "+command, p.call(command), want)
}

// acquire acquires the lock and returns its token.
func (p *process) acquire() string {
	p.t.Helper()
	p.send("try")
	return p.token()
}

// token requires that the next reply is the token of an acquired lock, and returns it.
func (p *process) token() string {
	p.t.Helper()
	reply := p.reply()
	if !isToken(reply) {
		p.t.Fatalf("reply = %q, want a token", reply)
	}
	return reply
}

// isToken distinguishes a token from an error message, which contains spaces.
func isToken(reply string) bool { return reply != "" && !strings.Contains(reply, " ") }
