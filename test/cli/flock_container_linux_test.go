//go:build full

package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// As the first process of a container, redlock has the statuses of flock(1), reaps orphans, and
// forwards signals.
func TestFlock_FirstProcess(t *testing.T) {
	b := newBed(t, 1)
	const container = "unshare --map-root-user --pid --kill-child --mount-proc "
	if out, err := exec.Command("sh", "-c", container+"true").CombinedOutput(); err != nil {
		servers.SkipFor(t, fmt.Sprintf("no PID namespaces: %v: %s", err, out))
	}
	for command, status := range map[string]int{
		"-c 'exit 42'": 42, "-c 'kill -INT $$'": 130, "-c 'kill -TERM $$'": 143, "-c 'kill -KILL $$'": 137, "missing": 69,
	} {
		b.compare(container+"LOCK job "+command, status)
	}
	b.write("orphan", `pid=$(true & echo $!); while [ -e /proc/$pid ]; do sleep 0.01; done`)
	b.run(container+"redlock run job sh orphan", 0)
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		p := b.start(container + "redlock run job -c 'echo ready; exec sleep 60'")
		p.expect("ready")
		child, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.cmd.Process.Pid))
		first, err := strconv.Atoi(strings.TrimSpace(string(child)))
		require.NoError(t, err)
		syscall.Kill(first, sig)
		p.wait(128 + int(sig))
		b.requireKeys(0)
	}
}
