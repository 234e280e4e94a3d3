package release_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/versions"
)

// program returns the path of package process, compiled with a version of the library.
func program(t *testing.T, version string) string {
	t.Helper()
	return versions.Build(t, version, "process")
}

// A process is a running program. It replies to each command with one line.
type process struct {
	t      *testing.T
	in     io.Writer
	out    *bufio.Scanner
	cancel func() // sends SIGKILL
	kill   func() // also waits for the exit
}

// start starts a program that is killed when the test ends.
func start(t *testing.T, program string, args ...string) *process {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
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
	return &process{t: t, in: in, out: bufio.NewScanner(out), cancel: cancel, kill: kill}
}

func (p *process) send(command string) { fmt.Fprintln(p.in, command) }

// reply returns the next line of output, or "" if the process has ended. It kills a process that hangs.
// Only this wait is limited, because a test may spend any time on compiling another version.
func (p *process) reply() string {
	defer time.AfterFunc(4*require.Deadline, p.cancel).Stop()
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
