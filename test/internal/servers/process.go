package servers

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"
)

// processRunner is a server that runs as a program of this machine.
type processRunner struct {
	command []string
	env     []string
	dir     string

	process *exec.Cmd
	done    chan struct{} // closed when process and its children have ended
	exited  atomic.Bool
}

func processLauncher(path string) launcher {
	return func(ctx context.Context, args, env []string, dir string) (runner, error) {
		r := &processRunner{command: append([]string{path}, args...), env: env, dir: dir}
		if err := r.start(ctx); err != nil {
			return nil, err
		}
		return r, nil
	}
}

// start has nothing to do with ctx: the process outlives the call.
func (r *processRunner) start(context.Context) error {
	log, err := os.OpenFile(logPath(r.dir), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	process := exec.Command(r.command[0], r.command[1:]...)
	process.Dir = r.dir
	process.Env = append(os.Environ(), r.env...)
	// A writer that is not a file gets a pipe, so Wait also waits for the children that have inherited it.
	// They could be killed as a process group, but Ctrl-C would not reach that.
	process.Stdout = struct{ io.Writer }{log}
	process.Stderr = process.Stdout
	if err := process.Start(); err != nil {
		_ = log.Close()
		return err
	}
	done := make(chan struct{})
	r.process, r.done = process, done
	r.exited.Store(false)
	// Joined by kill and stop, through done.
	go func() {
		_ = process.Wait()
		_ = log.Close()
		r.exited.Store(true)
		close(done)
	}()
	return nil
}

func (r *processRunner) kill(context.Context) error {
	// A process that has ended by itself is what kill wants.
	_ = r.process.Process.Kill()
	select {
	case <-r.done:
		return nil
	case <-time.After(patience):
		return fmt.Errorf("a child of the killed server still runs after %v", patience)
	}
}

func (r *processRunner) pause(context.Context) error {
	return r.process.Process.Signal(syscall.SIGSTOP)
}

func (r *processRunner) resume(context.Context) error {
	return r.process.Process.Signal(syscall.SIGCONT)
}

func (r *processRunner) stop(ctx context.Context) error { return r.kill(ctx) }

func (r *processRunner) alive() bool { return !r.exited.Load() }

func (r *processRunner) output() string { return readLog(r.dir) }

// logPath is where a server of the given directory writes its log.
func logPath(dir string) string { return filepath.Join(dir, "log") }

func readLog(dir string) string {
	text, err := os.ReadFile(logPath(dir))
	if err != nil {
		return err.Error()
	}
	return string(text)
}
