//go:build unix

package cli_test

import (
	"testing"
)

// Runs with -s hold a lock together and exclude the others. inspect, list and unlock show them.
func TestRun_Shared(t *testing.T) {
	b := newBed(t, 3)
	var readers []*process
	for _, flag := range []string{"-s", "--shared"} {
		p := b.start(`redlock run --ttl 1h ` + flag + ` job -- sh -c 'echo ready; read line'`)
		p.expect("ready")
		readers = append(readers, p)
	}
	b.awaitOnAll("job", "2 readers")
	b.run("redlock run -n job true", 1)
	b.run("redlock run -xsn job true", 0)
	b.run("redlock inspect job", 0, `"job" is held by 2 readers`, "2 reading:", "1. ", "2. ")
	b.run("redlock inspect --json job", 0, `"state": "held"`, `"readers": 2`, `"shared": true`)
	b.run("redlock list", 0, "job", "held", "2 readers")
	readers[0].send("\n")
	readers[0].wait(0)
	// By default, unlock leaves the key on a node that is 250 ms slower than the majority.
	b.writePatient()
	b.run("redlock unlock --config patient.json -y job", 0, "held by 1 reader")
	b.requireKeys(0)
	readers[1].send("\n")
	// A late node can bring a renewal forward, which notices the loss before the command exits.
	if status := readers[1].status(); status != 0 && status != 75 {
		t.Fatalf("the second reader: status %d, want 0 or 75:\n%s", status, readers[1].output)
	}
	readers[1].expect("lost")

	b.hold()
	b.run("redlock run -sn job true", 1)
	for _, flags := range []string{"--fence", "--every 1m", "--id x", "--once 1m"} {
		b.run("redlock run -s "+flags+" job -- true", 64, "-s cannot be combined")
	}
}

// A loss that only the release finds is reported, and does not change the status of the command.
func TestRun_SharedLostAtRelease(t *testing.T) {
	b := newBed(t, 1)
	p := b.start(`redlock run --ttl 1h -s job -- sh -c 'echo ready; read line'`)
	p.expect("ready")
	b.run("redlock unlock -y job", 0, "held by 1 reader")
	p.send("\n")
	p.wait(0, "lost")
}

// Unlock does not end a reader that has entered since the user was asked.
func TestUnlock_NewReader(t *testing.T) {
	b := newBed(t, 1)
	read := func() { b.start(`redlock run -s job -- sh -c 'echo ready; read line'`).expect("ready") }
	read()
	p := b.startOnTerminal("redlock unlock job")
	p.expect("ends all readers")
	read()
	p.send("y\n")
	p.wait(1, "the holder has changed")
}
