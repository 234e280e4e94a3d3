package check

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
	"github.com/redlock-go/redlock/test/internal/versions"
)

// minOfPrevious is the part of the previous release's throughput that the working tree must reach.
const minOfPrevious = 0.9

// The working tree is not slower than the previous release.
func BenchmarkPreviousRelease(b *testing.B) {
	for _, c := range []struct {
		name  string
		nodes int // 0 for a cluster
		flags []string
	}{
		{"1 caller", 5, nil},
		{"64 callers", 5, []string{"-callers=64"}},
		{"1 caller on a client", 1, []string{"-clients"}},
		{"64 callers on a client", 1, []string{"-callers=64", "-clients"}},
		{"8 contending managers", 5, []string{"-callers=8", "-contended"}},
		{"1 caller on a cluster", 0, []string{"-cluster"}},
		{"1 caller on a cluster client", 0, []string{"-cluster", "-clients"}},
		{"64 callers on a cluster", 0, []string{"-callers=64", "-cluster"}},
		{"64 callers on a cluster client", 0, []string{"-callers=64", "-cluster", "-clients"}},
	} {
		b.Run(c.name, func(b *testing.B) {
			args := c.flags
			if c.nodes == 0 {
				args = append(args, servers.StartCluster(b, servers.Installed, servers.ClusterOptions{NoReplicas: true}).Addrs()...)
			}
			for _, s := range servers.StartN(b, servers.Installed, c.nodes, servers.Options{}) {
				args = append(args, s.Addr)
			}
			current := startWorkload(b, versions.Current, args)
			previous := startWorkload(b, versions.Previous, args)
			for range 15 { // each goes first equally often
				current.takeTurn()
				previous.takeTurn()
				previous.takeTurn()
				current.takeTurn()
			}
			atLeast(b, c.name+" / previous release", medianRatio(current.turns, previous.turns), minOfPrevious)
		})
	}
}

// A workload is a process of the program in the directory workload.
type workload struct {
	b     *testing.B
	in    io.Writer
	out   *bufio.Reader
	turns []float64 // cycles per second
}

// startWorkload returns a process that has warmed up. It ends with the benchmark.
func startWorkload(b *testing.B, version string, args []string) *workload {
	b.Helper()
	cmd := exec.CommandContext(b.Context(), versions.Build(b, version, "workload"), args...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(b, err)
	out, err := cmd.StdoutPipe()
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() })
	w := &workload{b: b, in: in, out: bufio.NewReader(out)}
	w.takeTurn()
	w.turns = nil
	return w
}

func (w *workload) takeTurn() {
	w.b.Helper()
	fmt.Fprintln(w.in, 200*time.Millisecond)
	var perSecond float64
	_, err := fmt.Fscanln(w.out, &perSecond)
	require.NoError(w.b, err)
	w.turns = append(w.turns, perSecond)
}
