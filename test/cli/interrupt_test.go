//go:build unix

package cli_test

import (
	"os"
	"os/signal"
	"syscall"
)

// cleanUpOnInterrupt makes a signal that ends the tests end their processes too. Those have their own sessions,
// so Ctrl-C does not reach them.
func cleanUpOnInterrupt() {
	interrupts := make(chan os.Signal, 1)
	discarded := make(chan os.Signal, 1)
	signal.Notify(discarded, syscall.SIGPIPE) // the reader of the output may exit first
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM} {
		if signal.Ignored(sig) {
			// Children would inherit signals that nohup or a background shell ignores, but not handled ones.
			signal.Notify(discarded, sig)
		} else {
			signal.Notify(interrupts, sig)
		}
	}
	go func() {
		<-interrupts
		syscall.ForkLock.RLock() // until the exit, so that no test starts another process
		killDescendants(os.Getpid())
		os.RemoveAll(binDir)
		os.Exit(1)
	}()
}

func killDescendants(pid int) {
	for _, child := range children(pid) {
		syscall.Kill(child, syscall.SIGSTOP) // so that it starts no more children
		killDescendants(child)
		syscall.Kill(child, syscall.SIGKILL)
	}
}
