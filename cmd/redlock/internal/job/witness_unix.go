//go:build unix

package job

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// The witness is an idle shell that reports the signals it receives. Nobody has a reason to signal it, except
// along with every other process, as systemd does. The job then has the signal already, and forwarding it
// would deliver a second one. The keeper cannot tell: it runs this program, so "kill $(pidof redlock)" finds it.
//
// A second signal is a nuisance, but a lost one is a fault, so the witness must be no easier to hit than the
// job. It is the command's sibling, starts after it, and has its own session.
const witnessName = "job-witness"

// startWitness returns the ID of the witness, or 0 if there is no shell. The witness sends its signals to seen.
// Without a witness, every signal is forwarded.
func startWitness(seen chan<- syscall.Signal) (pid int) {
	var script strings.Builder
	for _, sig := range Signals() {
		fmt.Fprintf(&script, "trap 'echo %d; again=1' %[1]d; ", sig)
	}
	fmt.Fprintf(&script, "printf %s >/proc/self/comm || exit; ", witnessName) // the name keeps it out of the job
	script.WriteString(`while again=; read x; [ "$again" ]; do :; done`)
	shell := &exec.Cmd{Path: "/bin/sh", Args: []string{"sh", "-c", script.String()}, Env: []string{}}
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, inputErr := shell.StdinPipe() // the shell exits at its end, so it cannot outlive this process
	output, outputErr := shell.StdoutPipe()
	if inputErr != nil || outputErr != nil || shell.Start() != nil {
		return 0
	}
	go func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			number, _ := strconv.Atoi(lines.Text())
			seen <- syscall.Signal(number)
		}
		_ = input.Close() // until now, this keeps the garbage collector from closing it
	}()
	return shell.Process.Pid
}

// inOneCgroup reports whether the whole job is known to be in this process's control group, which "su -" leaves.
func inOneCgroup() bool {
	own, _ := os.ReadFile("/proc/self/cgroup")
	members, listed := descendants(os.Getpid())
	return listed && !slices.ContainsFunc(members, func(p process) bool {
		other, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p.pid))
		now, exists := p.current() // cgroup v1 shows an exiting process in the root
		return exists && !now.zombie && !p.nested && string(other) != string(own)
	})
}
