//go:build unix

package job

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	witnessName  = "job-witness"          // in the process table
	witnessDelay = 150 * time.Millisecond // for a service manager to get from this process to the others
)

// A witness is an idle shell that reports the signals it receives. Nobody has a reason to signal it, except
// along with every other process, as systemd does. The job then has the signal already, and forwarding it
// would deliver a second one. The keeper cannot tell: it runs this program, so "kill $(pidof redlock)" finds it.
//
// A nil witness has seen nothing.
type witness struct {
	shell   *exec.Cmd
	reading sync.WaitGroup

	mu   sync.Mutex // guards seen
	seen map[syscall.Signal]time.Time
}

// startWitness returns nil if there is no shell, or the system is not Linux.
func startWitness() *witness {
	if runtime.GOOS != "linux" {
		return nil
	}
	var script strings.Builder
	for _, sig := range Signals() {
		fmt.Fprintf(&script, "trap 'echo %d; again=1' %[1]d; ", sig)
	}
	fmt.Fprintf(&script, `printf %s >/proc/self/comm; while again=; read x; [ "$again" ]; do :; done`, witnessName)
	w := &witness{seen: make(map[syscall.Signal]time.Time), shell: &exec.Cmd{
		Path: "/bin/sh", Args: []string{"sh", "-c", script.String()}, Env: []string{},
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true}, // signals to this process group must miss it
	}}
	_, inputErr := w.shell.StdinPipe() // the shell exits at its end, so it cannot outlive this process
	output, outputErr := w.shell.StdoutPipe()
	if inputErr != nil || outputErr != nil || w.shell.Start() != nil {
		return nil
	}
	w.reading.Go(func() { w.read(output) })
	return w
}

func (w *witness) read(output io.Reader) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		number, _ := strconv.Atoi(lines.Text())
		w.mu.Lock()
		w.seen[syscall.Signal(number)] = time.Now()
		w.mu.Unlock()
	}
}

// delay returns how long after a signal to ask the witness.
func (w *witness) delay() time.Duration {
	if w == nil {
		return 0
	}
	return witnessDelay
}

// saw reports whether the witness has just received sig too. Each of its signals counts once.
func (w *witness) saw(sig syscall.Signal) bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	defer delete(w.seen, sig)
	return time.Since(w.seen[sig]) < echoWindow
}

func (w *witness) close() {
	if w != nil {
		_ = w.shell.Process.Signal(os.Kill)
		w.reading.Wait()
		_ = w.shell.Wait() // fails if it has been reaped with the orphans
	}
}

// inOwnCgroup reports false if a process has moved to another control group, as "su -" does.
func inOwnCgroup(pid int) bool {
	own, _ := os.ReadFile("/proc/self/cgroup")
	other, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return err != nil || string(other) == string(own)
}
