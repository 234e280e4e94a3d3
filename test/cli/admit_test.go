//go:build unix

package cli_test

import (
	"fmt"
	"testing"
)

// Admit says what is at stake, and ends the quarantine only if the user agrees.
func TestAdmit_Confirmation(t *testing.T) {
	b := newSerialBed(t, 1) // Admit refuses a new server that is slow to reply
	b.writeGuarded()
	const run = "redlock run -n --config guard.yaml job true"
	answer := func(text string) *process {
		p := b.startOnTerminal("redlock admit --config guard.yaml")
		p.expect("second holder")
		p.expect("[y/N]")
		p.send(text)
		return p
	}
	answer("\n").wait(1, "not admitted")
	b.run("redlock admit --config guard.yaml", 64, "second holder", "--yes")
	b.run(run, 69, "quarantined")
	answer("y\n").wait(0, "admitted")
	b.run(run, 0)
}

// Admit needs a guard, and does not ask without one.
func TestAdmit_NoGuard(t *testing.T) {
	b := newBed(t, 1)
	b.writeRenewing(shortTTL)
	for _, flags := range []string{"", "--yes", "--config config.json"} {
		b.run("redlock admit "+flags, 78, "restart_guard", "--config")
	}
}

// The command alone can raise the guard. It admits the nodes for the file's prefix, and for no other.
func TestAdmit_Raise(t *testing.T) {
	b := newSerialBed(t, 1) // as above
	for file, settings := range map[string]string{
		"old.yaml":   "key_prefix: 'a:'\nrestart_guard: 10m",
		"new.yaml":   "key_prefix: 'a:'\nrestart_guard: 1h",
		"other.yaml": "key_prefix: 'b:'\nrestart_guard: 1h",
	} {
		b.write(file, fmt.Sprintf("nodes: %q\n%s\n", b.nodes, settings))
	}
	const long = "redlock run -n --config new.yaml --ttl 1h job true"
	b.runAdmit("redlock admit --yes --config old.yaml", `"a:"`, "10m")
	b.run(long, 69, "the TTL exceeds", "run 'redlock admit'")
	b.run("redlock admit -y --config new.yaml", 0, `"a:"`, "1h")
	b.run(long, 0)
	b.run("redlock run -n --config other.yaml job true", 69, "quarantined")
}

// Admit names a node that it has missed, and fails without a quorum.
func TestAdmit_NodeDown(t *testing.T) {
	b := newSerialBed(t, 3) // as above
	b.writeGuarded()
	b.servers[2].Kill(t)
	b.run("redlock admit --yes --config guard.yaml", 0, "admitted", "warning: node "+b.servers[2].Addr)
	b.servers[1].Kill(t)
	b.run("redlock admit --yes --config guard.yaml", 69, "no quorum")
}
