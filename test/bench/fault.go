package bench

import (
	"testing"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// A Fault takes a server away, and gives it back.
type Fault struct {
	Begin, Repair func(*servers.Server, testing.TB)
}

// The faults of a minority, which must cost a caller nothing.
var (
	Killed = &Fault{(*servers.Server).Kill, (*servers.Server).Restart}
	Frozen = &Fault{(*servers.Server).Pause, (*servers.Server).Continue}
)
