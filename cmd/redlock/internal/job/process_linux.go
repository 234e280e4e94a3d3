package job

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// The parent-death signal is sent when the forking thread exits, so the main goroutine, which
// forks, stays on the main thread.
func init() { runtime.LockOSThread() }

// tieToParent makes the command die with the keeper, even if the lock's holder is killed too.
func tieToParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// adoptOrphans keeps all descendants below this process, and reports whether it could.
func adoptOrphans() bool { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil }

// keeperName identifies keepers in the process table. It keeps them safe from "pkill redlock".
const keeperName = "job-keeper"

func nameKeeper() { _ = os.WriteFile("/proc/self/comm", []byte(keeperName), 0) }

// executable returns a path that stays valid if the program is upgraded while it waits for the lock.
func executable() (string, error) { return "/proc/self/exe", nil }

// procIsOurs reports whether /proc shows this PID namespace. The IDs of another would name strangers.
func procIsOurs() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid())
}

// descendants returns the processes below root, parents first, and whether it could list them.
func descendants(root int) (found []process, listed bool) {
	entries, err := os.ReadDir("/proc")
	if err != nil || !procIsOurs() {
		return nil, false
	}
	children := make(map[int][]process)
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			if p, ok := readProcess(pid); ok {
				children[p.parent] = append(children[p.parent], p)
			}
		}
	}
	found = children[root]
	for i := 0; i < len(found); i++ {
		found[i].nested = found[i].nested || found[i].name == keeperName || found[i].name == witnessName
		parent := found[i]
		for _, p := range children[parent.pid] {
			if p.started >= parent.started { // otherwise, the parent's ID was reused during the scan
				p.nested = parent.nested
				found = append(found, p)
			}
		}
		delete(children, parent.pid)
	}
	return found, true
}

// readProcess parses /proc/PID/stat; see proc_pid_stat(5).
func readProcess(pid int) (p process, ok bool) {
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	stat := string(data)
	nameStart := strings.IndexByte(stat, '(')
	nameEnd := strings.LastIndexByte(stat, ')') // the name can contain anything
	fields := strings.Fields(stat[nameEnd+1:])
	if nameStart < 0 || nameEnd < nameStart || len(fields) < 20 {
		return p, false
	}
	flags, _ := strconv.ParseUint(fields[6], 10, 64) // 4 is PF_EXITING
	p = process{pid: pid, name: stat[nameStart+1 : nameEnd], zombie: fields[0] == "Z" || flags&4 != 0}
	p.parent, _ = strconv.Atoi(fields[1])
	p.group, _ = strconv.Atoi(fields[2])
	p.session, _ = strconv.Atoi(fields[3])
	p.started, _ = strconv.ParseUint(fields[19], 10, 64)
	return p, true
}

// current returns the present state of p, unless it has ended.
func (p process) current() (now process, exists bool) {
	now, exists = readProcess(p.pid)
	return now, exists && now.started == p.started
}

// signal sends sig unless the process has ended, even if another has its ID by now.
func (p process) signal(sig syscall.Signal) {
	handle, err := os.FindProcess(p.pid) // a pidfd, which keeps referring to the process that is checked below
	if err != nil {
		return
	}
	defer func() { _ = handle.Release() }()
	if _, exists := p.current(); exists {
		_ = handle.Signal(sig)
	}
}

// childIDs returns the children of the main thread, which forks and adopts. The oldest comes first.
func childIDs() []string {
	if !procIsOurs() {
		return nil
	}
	list, _ := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/children", os.Getpid()))
	return strings.Fields(string(list))
}

// killChildren kills the children of this process, and their groups if the job has created them.
// Unlike a scan of /proc, it catches a process that keeps forking and exiting.
func killChildren(commandGroup int) {
	ownSession, _ := unix.Getsid(0)
	for _, field := range slices.Backward(childIDs()) { // the youngest is the most likely to fork
		pid, err := strconv.Atoi(field)
		if err != nil {
			continue
		}
		_ = syscall.Kill(pid, syscall.SIGKILL)
		session, sessionErr := unix.Getsid(pid)
		group, groupErr := unix.Getpgid(pid)
		createdByJob := group == pid || group == commandGroup || sessionErr == nil && session != ownSession
		if groupErr == nil && group > 1 && createdByJob {
			_ = syscall.Kill(-group, syscall.SIGKILL)
		}
	}
}
