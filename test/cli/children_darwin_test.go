package cli_test

import "golang.org/x/sys/unix"

// children returns the children of pid.
func children(pid int) (pids []int) {
	all, _ := unix.SysctlKinfoProcSlice("kern.proc.all")
	for _, p := range all {
		if int(p.Eproc.Ppid) == pid {
			pids = append(pids, int(p.Proc.P_pid))
		}
	}
	return pids
}
