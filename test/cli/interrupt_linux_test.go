//go:build full

package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Ctrl-C during these tests leaves no process behind. The test interrupts a second instance of itself.
func TestInterrupt(t *testing.T) {
	if os.Getenv(builtCommand) != "" {
		p := newBed(t, 1).start("redlock run --ttl 1h job -- sh -c 'echo ready; exec sleep 60'")
		p.expect("ready")
		fmt.Println("holding")
		p.wait(0)
		return
	}
	dir := t.TempDir() // the second instance removes its binDir
	require.NoError(t, os.Symlink(filepath.Join(binDir, "redlock"), filepath.Join(dir, "redlock")))
	tests := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestInterrupt$")
	tests.Env = append(os.Environ(), builtCommand+"="+dir, "TMPDIR="+t.TempDir())
	output, err := tests.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, tests.Start())
	p := newProcess(t, tests, nil, output)
	p.expect("holding")
	started := family(tests.Process.Pid)
	require.Equal(t, "the number of holders", len(named(tests.Process.Pid, "redlock")), 1)

	p.signal(syscall.SIGINT)
	require.Eventually(t, func() error {
		for _, pid := range started {
			if args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); len(args) > 0 { // a zombie has none
				return fmt.Errorf("%q is still running", args)
			}
		}
		return nil
	})
	p.wait(1)
}
