//go:build unix

package cli_test

import "testing"

const (
	ctrlC = "\x03"
	ctrlZ = "\x1a"

	reader = `echo ready; read line </dev/tty; echo "got $line"`
)

// Ctrl-C ends the wait and leaves the holder alone.
func TestTerminal_InterruptWaiting(t *testing.T) {
	b := newBed(t, 1)
	b.hold()
	p := b.startOnTerminal("redlock run job -- true")
	p.expect("waiting for")
	p.send(ctrlC)
	p.wait(130)
	b.requireKeys(1)
}

// Ctrl-C ends the command and the calling script, whichever has the terminal, and releases the lock.
func TestTerminal_InterruptRunning(t *testing.T) {
	b := newBed(t, 3)
	for _, redirection := range []string{"", "</dev/null"} {
		b.write("caller", `redlock run job -- sh -c 'echo ready; exec sleep 60' `+redirection+"; exit 3")
		p := b.startOnTerminal("bash caller")
		p.expect("ready")
		p.send(ctrlC)
		p.wait(130)
		b.requireKeys(0)
	}
}

// The command can read the terminal, also in a pipeline, and so can its caller afterwards.
func TestTerminal_Read(t *testing.T) {
	b := newBed(t, 1)
	b.write("reader", reader)
	for _, pipeline := range []string{"", "| cat"} {
		b.write("caller", "redlock run job -- sh reader "+pipeline+"; sh reader")
		p := b.startOnTerminal("sh caller")
		p.send("one\ntwo\n")
		p.wait(0, "got one", "got two")
	}
}

// Ctrl-Z neither suspends the command nor hangs the terminal.
func TestTerminal_Suspend(t *testing.T) {
	b := newBed(t, 1)
	b.write("reader", reader)
	p := b.startOnTerminal("redlock run job -- sh reader")
	p.expect("ready")
	p.send(ctrlZ)
	p.expect("cannot suspend")
	p.send("one\n")
	p.wait(0, "got one")
}

// A background job leaves the terminal to the shell until it is brought to the foreground.
func TestTerminal_Background(t *testing.T) {
	b := newBed(t, 1)
	b.write("reader", reader)
	p := b.startOnTerminal(`bash -mc 'redlock run job -- sh reader & read line; echo "shell $line"; fg'`)
	p.expect("ready")
	p.send("one\ntwo\n")
	p.wait(0, "shell one", "got two")
}
