//go:build unix && full

package cli_test

import (
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// expiringRun starts the command lines of this file. A job gets SIGTERM when a quarter of the validity
// remains and SIGKILL at a tenth, so the TTL determines how long a test has to observe them.
const expiringRun = "redlock run --ttl 20 job -- "

// escape is a prefix that takes a command out of its process group and away from its parent, on
// the system where it still belongs to the job then.
var escape = map[string]string{"linux": "setsid --fork "}[runtime.GOOS]

// watchedRun starts a stubborn script. The second process relays its output, and ends with the job.
func watchedRun(b *bed) (run, group *process) {
	b.Helper()
	b.need(escape)
	require.NoError(b, syscall.Mkfifo(filepath.Join(b.dir, "fifo"), 0o600))
	b.write("script", "exec >fifo; "+escape+stubborn+" & wait")
	group = b.start("cat fifo")
	run = b.start(expiringRun + "sh script")
	group.expect("ready")
	return run, group
}

// Without a majority, the group gets SIGTERM and is dead while the unrenewed keys still exist.
func TestRun_MajorityLost(t *testing.T) {
	b := newBed(t, 3)
	b.servers[0].Kill(t)
	run, group := watchedRun(b)
	// This server stops renewing, but still shows whether its key has expired.
	witness := b.servers[1].Client
	require.NoError(t, witness.ACLSetUser(t.Context(), "default", "-@scripting", "-@write").Err())
	group.wait(0, "got TERM")
	if witness.Exists(t.Context(), "job").Val() != 1 {
		t.Error("the command outlived the lock")
	}
	run.wait(75, "could not be renewed")
}

// A silent majority is a failure even if the command exits cleanly on SIGTERM.
func TestRun_MajoritySilent(t *testing.T) {
	b := newBed(t, 3)
	p := b.start(expiringRun + `sh -c 'trap "echo clean; exit 0" TERM; sleep 60 & echo ready; wait'`)
	p.expect("ready")
	b.servers[0].Pause(t)
	b.servers[1].Kill(t)
	p.expect("clean")
	b.servers[0].Continue(t)
	p.wait(75, "could not be renewed")
}

// If redlock is stopped, the group is dead before the lock expires.
func TestRun_Stopped(t *testing.T) {
	b := newBed(t, 1)
	run, group := watchedRun(b)
	run.signal(syscall.SIGSTOP)
	group.wait(0)
	b.requireKeys(1)
	run.signal(syscall.SIGCONT)
	run.wait(75, "could not be renewed")
}

// The message names the error of the last renewal once, even if renewals succeed again while the command stops.
func TestRun_RenewalRejected(t *testing.T) {
	b := newBed(t, 1)
	server := b.servers[0].Client
	p := b.start(expiringRun + `sh -c 'trap "echo got TERM; read line; exit" TERM; sleep 60 & echo ready; wait'`)
	p.expect("ready")
	require.NoError(t, server.ConfigSet(t.Context(), "min-replicas-to-write", "1").Err())
	p.expect("got TERM")
	require.NoError(t, server.ConfigSet(t.Context(), "min-replicas-to-write", "0").Err())
	out := p.wait(75, "could not be renewed in time", "NOREPLICAS") // after SIGKILL
	require.Equal(t, "occurrences of the cause in "+out, strings.Count(out, "NOREPLICAS"), 1)
}
