package cli_test

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// escapes start "sh worker" outside the process group of the script.
var escapes = []string{
	"timeout 60 sh worker; true",
	"setsid sh worker; true",
	"(setsid sh worker &); exec sleep 60",
	"bash -mc 'sh worker & wait' 2>/dev/null",
}

// A worker in another process group gets forwarded signals, and has the lock until it exits.
func TestDescendants_Signal(t *testing.T) {
	b := newBed(t, 1)
	b.write("worker", `trap 'trap "" TERM; echo draining; read line <&3; exit' TERM
		echo ready; while :; do sleep 0.1; done`)
	for _, script := range escapes {
		b.write("script", script)
		p := b.start("redlock run job sh script 3<&0")
		p.expect("ready")
		p.signal(syscall.SIGTERM)
		p.expect("draining")
		b.run("redlock run -n job true", 1)
		p.send("\n")
		p.wait(143)
		b.requireKeys(0)
	}
}

// counter is a worker that reports each SIGTERM, and exits on a line of input.
const counter = `trap 'echo got TERM' TERM; (trap '' TERM; echo ready; read line <&3) & reader=$!
	while kill -0 $reader 2>/dev/null; do wait $reader; done`

// A worker in its own session gets one SIGTERM: from a parent that passes it on, or else from redlock.
func TestDescendants_SignalOnce(t *testing.T) {
	b := newBed(t, 1)
	b.write("worker", counter)
	// Like timeout(1), this leads a group and signals it, but only once.
	b.write("timeout", "#!/bin/sh\n"+`trap 'trap "" TERM; sleep 0.1; kill 0; exit' TERM; sh -c 'sh worker; true' & wait`)
	for script, status := range map[string]int{
		`trap 'sleep 0.1; kill $!' TERM; setsid sh worker & wait; wait`: 0,
		`setsid sh -c 'sh worker; true'; true`:                          143,
		`setsid ./timeout; true`:                                        143,
	} {
		b.write("script", script)
		p := b.start("redlock run job sh script 3<&0")
		p.expect("ready")
		p.signal(syscall.SIGTERM)
		p.expect("got TERM")
		b.run("redlock run -w 0.3 job true", 1)
		p.send("\n")
		if out := p.wait(status); strings.Count(out, "got TERM") != 1 {
			t.Errorf("%s: want one SIGTERM:\n%s", script, out)
		}
	}
}

// If a parent neither passes SIGTERM on nor exits, its child gets it after the grace period.
func TestDescendants_SignalWithheld(t *testing.T) {
	b := newBed(t, 1)
	b.write("script", `trap : TERM; setsid sh -c 'echo ready; exec sleep 60'; exit 3`)
	p := b.start("redlock run --grace 0.1 job sh script")
	p.expect("ready")
	p.signal(syscall.SIGTERM)
	p.wait(3, "forwarded the signal to ", "--grace")
}

// Signals that do not mean "stop" stay in the command's group.
func TestDescendants_Reload(t *testing.T) {
	b := newBed(t, 1)
	b.need("setsid --fork")
	b.write("script", `trap 'echo reloaded' HUP USR1 USR2 ALRM; trap 'exit 3' TERM
		setsid --fork sh -c 'echo ready; read line <&3; echo alive'; while :; do sleep 0.05; done 2>/dev/null`)
	p := b.start("redlock run job sh script 3<&0")
	p.expect("ready")
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM} {
		p.signal(sig)
		p.expect("reloaded")
	}
	p.send("\n")
	p.expect("alive")
	p.signal(syscall.SIGTERM)
	p.wait(3)
}

// With -o, a worker that drains after SIGTERM still has the lock.
func TestDescendants_DrainWithClose(t *testing.T) {
	b := newBed(t, 1)
	b.write("worker", counter)
	p := b.start("redlock run -o job -c 'sh worker; true' 3<&0")
	p.expect("ready")
	p.signal(syscall.SIGTERM)
	p.expect("got TERM")
	b.run("redlock run -w 0.3 job true", 1)
	p.send("\n")
	p.wait(143)
}

// A worker in another process group dies when the lock is lost and when redlock is killed.
func TestDescendants_Kill(t *testing.T) {
	b := newBed(t, 1)
	b.writeRenewing(time.Hour)
	b.write("worker", "echo ready; exec sleep 60")
	for _, script := range escapes {
		b.write("script", script)
		p := b.start("redlock run --config config.json job sh script")
		p.expect("ready")
		b.run("redlock unlock --yes job", 0)
		p.wait(75, "the lock was lost")

		p = b.start("redlock run --config config.json job sh script")
		p.expect("ready")
		p.signal(syscall.SIGKILL)
		p.wait(137, "killed the command")
		b.run("redlock unlock --yes job", 0)
	}
}

// A process that keeps moving to a new ID and session does not get away.
func TestDescendants_ForkRace(t *testing.T) {
	b := newBed(t, 1)
	b.write("hop", `[ $1 = 20 ] && echo ready; [ $1 = 5000 ] && echo escaped || setsid sh hop $(($1 + 1)) &`)
	p := b.start("redlock run job sh hop 0")
	p.expect("ready")
	p.signal(syscall.SIGKILL)
	if out := p.wait(137); strings.Contains(out, "escaped") {
		t.Error("the process outlived redlock")
	}
}

// A child that redlock has inherited through exec is not part of the job, nor are its orphans.
func TestDescendants_Strangers(t *testing.T) {
	b := newBed(t, 1)
	b.write("stranger", `read line <started; (read line <&3 && echo alive &); echo >orphaned`)
	b.write("caller", `mkfifo started orphaned; sh stranger &
		exec redlock run --grace 0 job -c 'echo >started; read line <orphaned; sleep 60 &'`)
	p := b.start("sh caller 3<&0")
	p.expect("sent SIGTERM")
	b.run("redlock run job true", 0)
	p.send("\n")
	p.wait(0, "alive")
}
