//go:build unix

package cli_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Inspect names the holder and each node's view without the token, and never calls an unknown state free.
func TestInspect_Holder(t *testing.T) {
	b := newBed(t, 3)
	b.run("redlock inspect job", 0, `"job" is free`)
	b.servers[2].Kill(t)
	owner := fmt.Sprintf(":%d", b.hold().cmd.Process.Pid)
	text := b.run("redlock inspect job", 0, "held by", owner, b.servers[0].Addr, owner, b.servers[2].Addr, "error")
	encoded := b.run("redlock inspect --json job", 0, `"state": "held"`, owner, `"error"`)
	if !json.Valid([]byte(encoded)) {
		t.Errorf("invalid JSON: %s", encoded)
	}
	if token := b.servers[0].Client.Get(t.Context(), "job").Val(); strings.Contains(text+encoded, token[:16]) {
		t.Errorf("the output contains the token:\n%s%s", text, encoded)
	}
	b.servers[1].Kill(t)
	b.run("redlock inspect job", 69, "unknown", "no quorum")
}

// awaitOnAll waits until each server by itself shows text for the lock name. A process goes on when a
// majority has replied, and the next one may hear from another majority.
func (b *bed) awaitOnAll(name, text string) {
	b.Helper()
	for _, s := range b.servers {
		require.Eventually(b, func() error {
			if out := b.run("redlock inspect --nodes "+s.URI()+" "+name, 0); !strings.Contains(out, text) {
				return fmt.Errorf("redlock inspect = %q, want %q", out, text)
			}
			return nil
		})
	}
}

// Inspect lists the waiting processes in order.
func TestInspect_Waiters(t *testing.T) {
	b := newSerialBed(t, 3) // a waiter that renews its place 200 ms late drops out of the queue for a moment
	b.hold()
	b.awaitOnAll("job", "is held")
	var owners []string
	for i := range 2 {
		owners = append(owners, fmt.Sprintf(":%d", b.start("redlock run job -- true").cmd.Process.Pid))
		b.awaitOnAll("job", fmt.Sprint(i+1, " waiting"))
	}
	b.run("redlock inspect job", 0, "2 waiting", "1. ", owners[0], "2. ", owners[1])
	b.run("redlock inspect --json job", 0, `"waiting": 2`, owners[0], owners[1])
}

// A name that collides with the application's string is explained even without a terminal, and a real holder is not.
func TestInspect_Collision(t *testing.T) {
	b := newBed(t, 1)
	b.servers[0].Client.Set(t.Context(), "data", password, 0)
	b.run("redlock inspect data", 0, "key_prefix")
	b.run("redlock unlock data", 64, "key_prefix")
	b.run("redlock run -n data true", 1, "key_prefix")
	p := b.start("redlock run data true")
	p.expect("key_prefix")
	p.signal(syscall.SIGTERM)
	p.wait(143)

	b.servers[0].Client.Set(t.Context(), "job", strings.Repeat("0", 32)+"@worker", 0)
	if out := b.run("redlock run -n job true", 1); out != "" {
		t.Errorf("output = %q, want none", out)
	}
}

// Only on a terminal, a free lock comes with the commands for a job and for a semaphore.
func TestInspect_Hint(t *testing.T) {
	b := newBed(t, 1)
	b.startOnTerminal("redlock inspect job").wait(0, "is free", "'redlock status job'", "'redlock list job:'")
	piped := b.run("redlock inspect job", 0, "is free")
	b.hold()
	held := b.startOnTerminal("redlock inspect job").wait(0, "is held")
	require.Equal(t, "a hint in "+piped+held, strings.Contains(piped+held, "redlock status"), false)
}
