package vote

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// The waits follow the TTL within their bounds, unless a NodeTimeout replaces them.
func TestTimeoutsFor(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ ttl, nodeTimeout, majority, straggler time.Duration }{
		{10 * ms, 0, 25 * ms, 25 * ms},
		{time.Second, 0, 500 * ms, 50 * ms},
		{time.Hour, 0, 2 * time.Second, 250 * ms},
		{time.Hour, 7 * ms, 7 * ms, 7 * ms},
	} {
		want := Timeouts{Majority: c.majority, Deciding: c.majority, Straggler: c.straggler}
		require.Equal(t, fmt.Sprintf("TimeoutsFor(%v, %v)", c.ttl, c.nodeTimeout), TimeoutsFor(c.ttl, c.nodeTimeout), want)
	}
}
