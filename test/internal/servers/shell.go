//go:build full

package servers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/testcontainers/testcontainers-go"
)

// shell is the first process of a container in which all servers of an image run.
// With a container for each, a machine of two cores has no time for the tests.
//
// Commands reach it through a named pipe. When this process ends, however that
// comes about, so does the shell, with the servers and the container.
type shell struct {
	container *testcontainers.DockerContainer

	mu       sync.Mutex
	commands *os.File      // guarded by mu
	answers  *os.File      // guarded by mu
	lines    *bufio.Reader // of answers; guarded by mu
}

var (
	shellsMu sync.Mutex
	shells   = map[string]*shell{} // by image; guarded by shellsMu
)

// shellOf returns the shell of an image's container, and starts that if it is the
// first to ask.
func shellOf(ctx context.Context, image string) (*shell, error) {
	shellsMu.Lock()
	defer shellsMu.Unlock()
	if s := shells[image]; s != nil {
		return s, nil
	}
	s := &shell{}
	if err := s.open(ctx, image); err != nil {
		return nil, errors.Join(err, s.close())
	}
	shells[image] = s
	return s, nil
}

// Close ends the containers at once, for tests that look for leaked goroutines. It
// is called once, after all servers have stopped.
func Close() error {
	shellsMu.Lock()
	defer shellsMu.Unlock()
	var errs []error
	for _, s := range shells {
		errs = append(errs, s.close())
	}
	return errors.Join(errs...)
}

func (s *shell) open(ctx context.Context, image string) error {
	dir, err := os.MkdirTemp("", "redlock")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // the shell has the pipes open then
	commands, answers := filepath.Join(dir, "commands"), filepath.Join(dir, "answers")
	if s.commands, err = makePipe(commands); err != nil {
		return err
	}
	if s.answers, err = makePipe(answers); err != nil {
		return err
	}
	s.lines = bufio.NewReader(s.answers)
	if s.container, err = runContainer(ctx, image, commands, answers); err != nil {
		return err
	}
	_, err = s.ask("echo ready")
	return err
}

// makePipe opens a new named pipe in both directions: for one alone it would wait
// for the other end.
func makePipe(path string) (*os.File, error) {
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_RDWR, 0)
}

// ask has the shell execute a line, and returns the one that this prints.
func (s *shell) ask(line string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := fmt.Fprintln(s.commands, line); err != nil {
		return "", err
	}
	if err := s.answers.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return "", err
	}
	answer, err := s.lines.ReadString('\n')
	if err != nil {
		_ = s.commands.Close() // a late answer must not be taken for that of the next line
		return "", fmt.Errorf("the shell of the servers' container: %w", err)
	}
	return strings.TrimSpace(answer), nil
}

func (s *shell) close() error {
	_ = s.commands.Close()
	_ = s.answers.Close()
	if s.container == nil {
		return nil
	}
	return testcontainers.TerminateContainer(s.container, testcontainers.StopTimeout(0))
}

// shellRunner is a server in a container.
type shellRunner struct {
	shell   *shell
	command string
	dir     string
	pid     string // in the container; setsid makes it that of a process group too
}

func containerLauncher(image, program string) launcher {
	return func(ctx context.Context, args, env []string, dir string) (runner, error) {
		return runInContainer(ctx, image, append([]string{program}, args...), env, dir)
	}
}

func runInContainer(ctx context.Context, image string, command, env []string, dir string) (runner, error) {
	s, err := shellOf(ctx, image)
	if err != nil {
		return nil, err
	}
	words := append(append([]string{"setsid", "env"}, env...), command...)
	for i, word := range words {
		words[i] = "'" + word + "'"
	}
	r := &shellRunner{shell: s, command: strings.Join(words, " "), dir: dir}
	return r, r.start(ctx)
}

func (r *shellRunner) start(context.Context) (err error) {
	r.pid, err = r.shell.ask(fmt.Sprintf("(cd '%s' && exec %s) >>'%s' 2>&1 & echo $!", r.dir, r.command, logPath(r.dir)))
	return err
}

// kill ends the server's process group. The shell inherits the server's children, and reaps them while it sleeps.
func (r *shellRunner) kill(context.Context) error {
	return r.do("kill -KILL %[1]s; wait %[1]s; while kill -KILL -%[1]s; do sleep 0.01; done; echo")
}

func (r *shellRunner) pause(context.Context) error { return r.do("kill -STOP %s; echo") }

func (r *shellRunner) resume(context.Context) error { return r.do("kill -CONT %s; echo") }

func (r *shellRunner) stop(ctx context.Context) error { return r.kill(ctx) }

// alive asks for the state of the process: one that has ended stays as a zombie
// until the shell waits for it.
func (r *shellRunner) alive() bool {
	state, err := r.shell.ask(fmt.Sprintf("state=; read -r _ _ state _ </proc/%s/stat; echo $state", r.pid))
	return err == nil && state != "" && state != "Z"
}

func (r *shellRunner) output() string { return readLog(r.dir) }

// do has the shell execute a line about the server's process.
func (r *shellRunner) do(line string) error {
	_, err := r.shell.ask(fmt.Sprintf(line, r.pid))
	return err
}
