package job

import (
	"syscall"
	"testing"
	"time"
)

// A signal that reaches both redlock and its keeper is forwarded once, but no other signal is dropped.
func TestReceipt_Echoes(t *testing.T) {
	now := time.Now()
	first := receipt{signal: syscall.SIGTERM, at: now}
	for next, want := range map[receipt]bool{
		{signal: syscall.SIGTERM, byKeeper: true, at: now}:                 true,
		{signal: syscall.SIGTERM, at: now}:                                 false,
		{signal: syscall.SIGINT, byKeeper: true, at: now}:                  false,
		{signal: syscall.SIGTERM, byKeeper: true, at: now.Add(echoWindow)}: false,
	} {
		if got := next.echoes(first); got != want {
			t.Errorf("%+v: echoes = %v, want %v", next, got, want)
		}
	}
}
