//go:build unix

package cli_test

import (
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A process is a running command line with merged output.
type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	input  io.Writer
	chunks chan string // closed when no process has the output open any more
	output string
	seen   int // the length of the output that expect has consumed
}

func (b *bed) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(b.Context(), "sh", "-c", "exec "+line)
	cmd.Dir = b.dir
	cmd.Env = []string{"PATH=" + binDir + ":" + os.Getenv("PATH"), "REDLOCK_NODES=" + b.nodes, "HOME=" + b.dir}
	for _, name := range []string{"TZ", "GOMAXPROCS"} { // they imitate another machine
		if value, set := os.LookupEnv(name); set {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	return cmd
}

// start runs line without a terminal.
func (b *bed) start(line string) *process {
	b.Helper()
	cmd := b.command(line)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, _ := cmd.StdinPipe()
	output, _ := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	require.NoError(b, cmd.Start())
	return newProcess(b.T, cmd, input, output)
}

func (b *bed) startOnTerminal(line string) *process {
	b.Helper()
	cmd := b.command(line)
	terminal, err := pty.Start(cmd)
	require.NoError(b, err)
	b.Cleanup(func() { terminal.Close() })
	return newProcess(b.T, cmd, terminal, terminal)
}

// run runs line to its end; see [process.wait].
func (b *bed) run(line string, status int, texts ...string) string {
	b.Helper()
	return b.start(line).wait(status, texts...)
}

func newProcess(t *testing.T, cmd *exec.Cmd, input io.Writer, output io.Reader) *process {
	p := &process{t: t, cmd: cmd, input: input, chunks: make(chan string, 1024)}
	t.Cleanup(func() { cmd.Wait() })
	go func() {
		defer close(p.chunks)
		buffer := make([]byte, 4096)
		for {
			n, err := output.Read(buffer)
			p.chunks <- string(buffer[:n])
			if err != nil {
				return
			}
		}
	}()
	return p
}

func (p *process) send(text string) { io.WriteString(p.input, text) }

func (p *process) signal(sig os.Signal) { p.cmd.Process.Signal(sig) }

// read waits for more output, and reports false at its end.
func (p *process) read() bool {
	p.t.Helper()
	select {
	case chunk, open := <-p.chunks:
		p.output += chunk
		return open
	case <-time.After(require.Deadline):
		p.t.Fatalf("%s: it or a descendant is still running after:\n%s", p.cmd, p.output)
		return false
	}
}

// expect consumes the output up to and including text.
func (p *process) expect(text string) {
	p.t.Helper()
	for !strings.Contains(p.output[p.seen:], text) {
		if !p.read() {
			p.t.Fatalf("%s: missing %q in:\n%s", p.cmd, text, p.output)
		}
	}
	p.seen += strings.Index(p.output[p.seen:], text) + len(text)
}

// status waits until the process and all descendants that share its output have ended, and returns
// the status as a shell reports it.
func (p *process) status() int {
	p.t.Helper()
	for p.read() {
	}
	p.cmd.Wait()
	if state := p.cmd.ProcessState.Sys().(syscall.WaitStatus); state.Signaled() {
		return 128 + int(state.Signal())
	}
	return p.cmd.ProcessState.ExitCode()
}

// wait returns the complete output. It requires the [process.status], that texts appear in order, and
// that the password does not.
func (p *process) wait(want int, texts ...string) string {
	p.t.Helper()
	got := p.status()
	if got != want {
		p.t.Fatalf("%s: status %d, want %d:\n%s", p.cmd, got, want, p.output)
	}
	if strings.Contains(p.output, password) {
		p.t.Fatalf("%s: the output contains the password:\n%s", p.cmd, p.output)
	}
	for _, text := range texts {
		p.expect(text)
	}
	return p.output
}
