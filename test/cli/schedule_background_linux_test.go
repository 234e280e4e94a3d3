package cli_test

import (
	"strings"
	"testing"
)

// awaitWorker makes a script wait until "sh worker" is running. The worker then blocks until it gets a line of input.
const awaitWorker = "read line <started"

// newWorkerBed returns a bed with the script "worker", and the FIFO through which it reports its start.
func newWorkerBed(t *testing.T) *bed {
	b := newBed(t, 1)
	b.write("worker", "echo >started; read line <&3 && echo uploaded")
	b.run("mkfifo started", 0)
	return b
}

// A run whose background work is terminated exits with 75 and is repeated. Without --at-least-once, it counts.
func TestAtLeastOnce_BackgroundWork(t *testing.T) {
	for name, script := range map[string]string{
		"ampersand":            "sh worker & " + awaitWorker,
		"process substitution": "echo dump | tee >(sh worker); " + awaitWorker,
		"own process group":    "set -m; sh worker & " + awaitWorker,
		"behind a sleep":       "(echo >started; sleep 600; sh worker) & " + awaitWorker,
	} {
		t.Run(name, func(t *testing.T) {
			b := newWorkerBed(t)
			b.write("script", script)
			b.run(atLeastOnce+"--grace 0.1 --id 1 job -- bash script 3<&0", 75,
				"sent SIGTERM", "does not count", "must wait for that process or stop it")
			b.run(nextTrigger, 0, "ran")
			b.run(nextTrigger, 9)

			const atMostOnce = "redlock run --skip-exit-code 9 --grace 0.1 --id 2 job -- bash script 3<&0"
			if out := b.run(atMostOnce, 0, "sent SIGTERM"); strings.Contains(out, "does not count") {
				t.Errorf("a run without --at-least-once does not count:\n%s", out)
			}
			b.run(atMostOnce, 9)
		})
	}
}

// Work in a session whose leader has exited is no daemon. The script makes such a session as "su -c" does, or a
// program that forks twice. Without --at-least-once, the status shows the failure.
func TestAtLeastOnce_BackgroundSession(t *testing.T) {
	b := newWorkerBed(t)
	b.need("setsid -w")
	b.write("script", "setsid -w sh -c 'sh worker &'; "+awaitWorker)
	b.run(atLeastOnce+"--grace 0.1 --id 1 job -- sh script 3<&0", 75, "sent SIGTERM", "does not count")
	b.run(nextTrigger, 0, "ran")

	b.run("redlock run --grace 0.1 --id 2 job -- sh script 3<&0", 0, "sent SIGTERM")
	b.run("redlock status job", 0, "failed", "1 in a row")
}

// A script that fails keeps its own status, although its background work is terminated.
func TestAtLeastOnce_BackgroundFailure(t *testing.T) {
	b := newWorkerBed(t)
	b.write("script", "sh worker & "+awaitWorker+"; exit 7")
	b.run(atLeastOnce+"--grace 0.1 --id 1 job -- sh script 3<&0", 7, "sent SIGTERM")
	b.run(nextTrigger, 0, "ran")
}

// A run counts if its background work ends within --grace. The notice of that wait needs a terminal, but the worker
// reads a FIFO, because SIGTTIN would stop it if it began to read the terminal after the script has exited.
func TestAtLeastOnce_BackgroundEnds(t *testing.T) {
	b := newWorkerBed(t)
	b.write("script", "trap '' HUP; sh worker & "+awaitWorker)
	b.run("mkfifo input", 0)
	p := b.startOnTerminal(atLeastOnce + "--grace 1h --id 1 job -- sh script 3<>input")
	p.expect("the command has exited; waiting for")
	b.run("echo >input", 0)
	p.wait(0, "uploaded")
	b.run(nextTrigger, 9)
}

// A run counts although a daemon, or the sleep of a stopped heartbeat, is terminated after it.
func TestAtLeastOnce_BackgroundIdle(t *testing.T) {
	for name, script := range map[string]string{
		"daemon":              "setsid sh worker & " + awaitWorker,
		"daemon with a child": "setsid sh -c 'sh worker; true' & " + awaitWorker,
		"stopped heartbeat": `(while :; do sleep 600 & echo $! >started; wait; done) & read pid <started
			until [ "$(cat /proc/$pid/comm)" = sleep ]; do :; done
			kill $!; wait`,
	} {
		t.Run(name, func(t *testing.T) {
			b := newWorkerBed(t)
			b.write("script", script)
			b.run(atLeastOnce+"--grace 0.1 --id 1 job -- sh script 3<&0", 0, "sent SIGTERM")
			b.run(nextTrigger, 9)
		})
	}
}
