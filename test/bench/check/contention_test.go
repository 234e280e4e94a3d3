package check

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/bench"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
	"github.com/redlock-go/redlock/test/internal/versions"
)

// A setUp is a number of servers, and the round-trip times that the managers have to them in turn.
type setUp struct {
	nodes      int
	roundTrips []time.Duration
}

var (
	near      = []time.Duration{0}
	halfAway  = []time.Duration{0, bench.CrowdDistance}
	twoMillis = []time.Duration{2 * time.Millisecond}
)

// A contended lock is as fast as in the previous release, at five requests or fewer, and serves in order.
func BenchmarkContendedLock(b *testing.B) {
	for _, s := range []setUp{{1, near}, {1, halfAway}, {5, near}, {5, halfAway}} {
		for _, crowd := range [][2]int{{2, 1}, {8, 1}, {32, 1}, {128, 1}, {1, 64}} {
			managers, callers := crowd[0], crowd[1]
			if managers == 1 {
				s.roundTrips = s.roundTrips[len(s.roundTrips)-1:]
			}
			name := fmt.Sprintf("%d nodes at %v, %d x %d callers", s.nodes, s.roundTrips, managers, callers)
			b.Run(name, func(b *testing.B) {
				current, previous := s.compare(b, fmt.Sprint("-managers=", managers), fmt.Sprint("-callers=", callers))
				atLeast(b, name, current.perSecond/previous.perSecond, 0.95)
				require.Between(b, "requests per lock and node", current.requests, 1, 5)
				require.Between(b, "most acquisitions during one wait", current.mostPassed, 1, 2*managers*callers)
			})
		}
	}
}

// A saturated semaphore does nearly as much work as in the previous release.
func BenchmarkSaturatedSemaphore(b *testing.B) {
	for _, c := range []struct {
		setUp
		flags string
	}{
		{setUp{5, near}, "-permits=10 -managers=10 -callers=2 -hold=100ms"},
		{setUp{5, near}, "-permits=100 -managers=1 -callers=200 -hold=100ms"},
		{setUp{5, near}, "-permits=100 -managers=10 -callers=20 -hold=100ms"},
		{setUp{5, near}, "-permits=100 -managers=200 -callers=1 -hold=100ms"},
		{setUp{5, near}, "-permits=1000 -managers=10 -callers=200 -hold=1s"},
		{setUp{1, twoMillis}, "-permits=100 -managers=1 -callers=200 -hold=100ms"},
		{setUp{1, twoMillis}, "-permits=100 -managers=10 -callers=20 -hold=100ms"},
		{setUp{5, twoMillis}, "-permits=100 -managers=10 -callers=20 -hold=100ms"},
	} {
		name := fmt.Sprintf("%d nodes at %v, %s", c.nodes, c.roundTrips, c.flags)
		b.Run(name, func(b *testing.B) {
			current, previous := c.compare(b, strings.Fields(c.flags)...)
			atLeast(b, name, current.perSecond/previous.perSecond, 0.85)
		})
	}
}

// A crowdResult is the output of the program in the directory crowd.
type crowdResult struct {
	perSecond, requests float64
	mostPassed          int
}

// compare runs a crowd with the working tree and then with the previous release, on the same servers.
func (s setUp) compare(b *testing.B, args ...string) (current, previous crowdResult) {
	b.Helper()
	all := servers.StartN(b, servers.Installed, s.nodes, servers.Options{})
	for _, roundTrip := range s.roundTrips {
		var route []string
		for _, server := range all {
			addr := server.Addr
			if roundTrip > 0 {
				addr = proxy.StartRelay(b, addr, roundTrip).Addr
			}
			route = append(route, addr)
		}
		args = append(args, strings.Join(route, ","))
	}
	current, previous = runCrowd(b, versions.Current, args), runCrowd(b, versions.Previous, args)
	fmt.Printf("per second, requests, most passed: %.0f, %.1f, %d; before: %.0f, %.1f, %d\n",
		current.perSecond, current.requests, current.mostPassed, previous.perSecond, previous.requests, previous.mostPassed)
	return current, previous
}

func runCrowd(b *testing.B, version string, args []string) (r crowdResult) {
	b.Helper()
	cmd := exec.CommandContext(b.Context(), versions.Build(b, version, "crowd"), args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	require.NoError(b, err)
	_, err = fmt.Sscan(string(out), &r.perSecond, &r.requests, &r.mostPassed)
	require.NoError(b, err)
	return r
}
