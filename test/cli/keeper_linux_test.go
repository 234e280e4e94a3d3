package cli_test

import (
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// startKept starts a job with an escaped process, and returns the ID of the command's parent.
func startKept(b *bed) (p *process, keeper int) {
	b.need("setsid --fork")
	b.write("script", `trap 'echo "$PPID forwarded"' USR1; trap 'exit 3' TERM
		setsid --fork sh -c 'trap "" USR1; echo ready; exec sleep 60'
		echo ready; while :; do sleep 0.1; done 2>/dev/null`)
	p = b.start("redlock run job sh script")
	p.expect("ready\n")
	p.expect("ready\n") // setsid has exited too, so the shell cannot report its death from the signal
	start := p.seen
	p.signal(syscall.SIGUSR1)
	p.expect(" forwarded")
	keeper, err := strconv.Atoi(strings.Fields(p.output[start:])[0])
	if err != nil || keeper <= 1 {
		b.Fatalf("no parent in %q", p.output)
	}
	return p, keeper
}

// The command's parent is the keeper. Signals to it are forwarded, it cannot be stopped, and the job
// does not survive it.
func TestKeeper_Signals(t *testing.T) {
	b := newBed(t, 1)
	p, keeper := startKept(b)
	syscall.Kill(keeper, syscall.SIGSTOP)
	syscall.Kill(keeper, syscall.SIGTERM)
	p.wait(3)

	p, keeper = startKept(b)
	syscall.Kill(keeper, syscall.SIGKILL)
	p.wait(137, "keeper process has died")
	b.requireKeys(0)
}
