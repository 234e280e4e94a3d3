package link

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// Config says what a link connects to, and when it gives up.
type Config struct {
	Network, Address string
	DB               int
	ClientName       string

	// Resolve finds the address where that can change; nil: it does not. Watch returns
	// when ctx ends, or as soon as another address is right.
	Resolve func(ctx context.Context) (address string, err error)
	Watch   func(ctx context.Context, address string) error

	Dial        func(ctx context.Context, network, address string) (net.Conn, error)
	TLS         func(host string) *tls.Config // gives nil for plain text
	Credentials func(ctx context.Context) (username, password string, err error)

	Client redis.UniversalClient // brought by the user, in place of all above; nil: none

	// BeforeWrite may send commands that go out with that write. The [Mutex] is held.
	BeforeWrite func()

	Scripts        []string
	Replicas       int    // that must have what a command has written
	ReplicaTimeout string // that they are given for it, in milliseconds; 0 would block for ever

	ConnectTimeout time.Duration // dial, TLS, handshake and barrier together
	Silence        time.Duration // that ends a connection on which an answer is due
}

// Server is what a server has said about itself. Empty fields were not told.
type Server struct {
	Address           string
	Role, Mode, RunID string
	ID                int64 // of the connection
}

// Owner is told what becomes of a link's connections, one call at a time.
type Owner interface {
	// Admit decides whether the server may be used, and may ask it something. Leave gives
	// it back, if it was admitted.
	Admit(s *Server, ask func(commands [][]string) ([]Reply, error)) error
	Leave(s *Server)
	// Blame puts a fault into the words of the configuration.
	Blame(f *Fault) error
	Up()
	// Tick comes some times a second while the link is up, and reports whether
	// something is still to be sent.
	Tick(now time.Time) (busy bool)
	Down(cause error)
}
