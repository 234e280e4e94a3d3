//go:build unix

package job

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// keeperRole is the first argument of a keeper. The second is the descriptor of its link.
const keeperRole = "__keeper"

// RunHelper does not return if this package has started the process. Call it first in main.
func RunHelper() {
	if len(os.Args) != 3 || os.Args[1] != keeperRole {
		return
	}
	if fd, err := strconv.Atoi(os.Args[2]); err == nil {
		runKeeper(newLink(fd))
		os.Exit(0)
	}
}

// startKeeper runs this program as a keeper.
func startKeeper(env []string) (pid int, l *link, err error) {
	// The keeper inherits its end. ExtraFiles would replace a descriptor 3 that is meant for the command.
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = syscall.Close(ends[1]) }()
	l = newLink(ends[0])
	path, err := executable()
	cmd := &exec.Cmd{
		Path: path, Args: []string{path, keeperRole, strconv.Itoa(ends[1])}, Env: env, Err: err,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		// Signals to this process group must miss it. It stays in the session, so that the command has the terminal.
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true},
	}
	if err := cmd.Start(); err != nil {
		_ = l.socket.Close()
		return 0, nil, err
	}
	return cmd.Process.Pid, l, nil
}

// A keeper is the parent of the command, and adopts its orphans. It can therefore find every process
// of the job when the lock's holder has died, which closes the link, or has missed the deadline.
type keeper struct {
	link      *link
	reports   chan report // not yet written to the link
	tree      tree
	deadline  *time.Timer
	killing   bool                         // SIGKILL is repeated until no process remains
	witnessed map[syscall.Signal]time.Time // when the witness last received each signal
}

func runKeeper(l *link) {
	nameKeeper()
	PrepareSignals()
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, Signals()...)
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	var start launch
	if l.Decode(&start) != nil {
		return
	}
	k := keeper{
		link: l, reports: make(chan report, 64), witnessed: make(map[syscall.Signal]time.Time),
		tree: tree{adopts: adoptOrphans()}, deadline: time.NewTimer(time.Until(start.Deadline)),
	}
	err := k.launch(start)
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGPIPE) // too late to be inherited
	errno, _ := errors.AsType[syscall.Errno](err)
	if err != nil && start.Foreground {
		openTerminal().give(start.HomeGroup) // the child took it before its exec failed
	}
	_ = l.Encode(launched{PID: k.tree.group, Errno: errno})
	if err != nil {
		return
	}
	// A stopped holder reads nothing, which must not keep the keeper from its deadline.
	var sending sync.WaitGroup
	sending.Go(func() {
		for r := range k.reports {
			_ = l.Encode(r)
		}
	})
	k.serve(signals, children)
	close(k.reports)
	sending.Wait()
}

func (k *keeper) launch(start launch) (err error) {
	attr := &syscall.SysProcAttr{Setpgid: true}
	if start.Foreground {
		attr.Foreground = true
		attr.Ctty = int(openTerminal())
	}
	tieToParent(attr)
	k.tree.group, err = spawn(start.Argv, attr)
	return err
}

// serve returns when the job has ended.
func (k *keeper) serve(signals, children <-chan os.Signal) {
	orders := make(chan order)
	go receive(k.link, orders)
	seen := make(chan syscall.Signal)
	if k.tree.adopts {
		k.tree.witness = startWitness(seen)
	}
	ticker := time.NewTicker(pollInterval) // no signal announces the end of a process that is not a child
	defer ticker.Stop()
	var deferred string // as last reported
	for {
		var r report
		select {
		case o, open := <-orders:
			if !open {
				k.abandon()
				return
			}
			r.Withheld = !k.obey(o) && o.Signal == syscall.SIGTERM
		case sig := <-signals: // as from "kill $PPID"
			r.Received = sig.(syscall.Signal)
		case sig := <-seen:
			k.witnessed[sig] = time.Now()
		case <-k.deadline.C:
			r.Expired = !k.killing
			k.killing = true
		case <-children:
		case <-ticker.C:
		}
		if k.killing {
			k.tree.kill()
		}
		r.States, r.Ended = k.tree.reap()
		k.tree.stopOrphans()
		r.Deferred = k.tree.describeDeferred()
		if r.Received != 0 || len(r.States) > 0 || r.Withheld || r.Expired || r.Ended || r.Deferred != deferred {
			deferred = r.Deferred
			k.send(r)
		}
		if r.Ended {
			return
		}
	}
}

// obey carries out an order, and reports false if it is for a signal that the job has already.
func (k *keeper) obey(o order) bool {
	defer delete(k.witnessed, o.Signal) // each counts once
	switch {
	case !o.Deadline.IsZero():
		k.deadline.Reset(time.Until(o.Deadline))
	case o.Signal == syscall.SIGKILL:
		k.killing = true
	case o.Echoed && time.Since(k.witnessed[o.Signal]) < echoWindow && inOneCgroup():
		return false
	default:
		k.tree.signal(o.Signal, o.Scope)
	}
	return true
}

// send queues a report. If the queue is full, the deadline still applies.
func (k *keeper) send(r report) {
	for {
		select {
		case k.reports <- r:
			return
		case <-k.deadline.C:
			r.Expired = true
			k.killing = true
			k.tree.destroy()
		}
	}
}

// abandon ends the job after the death of the lock's holder.
func (k *keeper) abandon() {
	if _, ended := k.tree.reap(); !ended {
		k.tree.destroy()
		fmt.Fprintln(os.Stderr, "redlock: killed the command, because the process that held its lock has died")
	}
}
