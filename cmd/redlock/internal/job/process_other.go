//go:build unix && !linux

package job

import (
	"os"
	"syscall"
)

// These systems cannot adopt orphans, so a job is its process group.

func adoptOrphans() bool { return false }

func descendants(int) (found []process, listed bool) { return nil, false }

func nameKeeper() {}

func childIDs() []string { return nil }

func killChildren(int) {}

func (p process) current() (now process, exists bool) { return p, false }

func (process) signal(syscall.Signal) {}

func tieToParent(*syscall.SysProcAttr) {}

func executable() (string, error) { return os.Executable() }
