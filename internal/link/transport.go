// Package link provides transports, which deliver commands to a Redis server. It knows
// nothing about locks.
//
// There are two: direct (direct.go) owns one connection to one server, and pooled (pooled.go) works
// through a go-redis client, which covers Redis Cluster. Both build on supervisor.go.
//
// To add a kind of node, implement [Transport] and select it in [New].
package link

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

// A Transport delivers commands to one logical Redis server. It connects on first use, and
// reconnects until it is closed.
//
// Commands for one key execute in the order in which they were sent. Each command gets
// exactly one [Result], and one that may have executed is never sent again. After a
// result is unknown, the transport either makes sure that the command can no longer execute, or
// says so in later results; see [Result.Settles].
//
// Methods that end in Locked require the [Mutex] that was passed to [New].
type Transport interface {
	// SendLocked queues c without blocking. If it returns an error, c gets no result.
	SendLocked(c Command, mode WriteMode) error

	// StatusLocked describes the connection.
	StatusLocked() Status

	// DropObsoleteLocked fails the queued commands that are [Request.Obsolete], as not sent.
	DropObsoleteLocked()

	// Subscribe calls each function for the messages on its channel, until Unsubscribe.
	Subscribe(channels map[string]Notify)
	Unsubscribe(channels []string)

	// ForEachMaster calls f, possibly concurrently, with a client for each master, for work that must
	// not delay other commands. It works even if the handler has rejected the server. If ctx is
	// done, it may return before f has.
	ForEachMaster(ctx context.Context, f func(redis.Cmdable) error) error

	// Close flushes what was sent, disconnects, and waits for the transport's goroutines.
	Close()
}

// Notify is called for each message on a channel. It is also called, with published false, whenever
// the subscription is established, because earlier messages were missed. It must not block.
type Notify func(message string, published bool)

// New returns the transport for cfg. It does no I/O.
func New(cfg Config, handler Handler, mu *Mutex) Transport {
	switch {
	case cfg.Client != nil || len(cfg.ClusterSeeds) > 0:
		return newPooled(cfg, handler, mu)
	case cfg.Resolver == nil && cfg.Network == "tcp":
		return newDetecting(cfg, handler, mu)
	}
	return newDirect(cfg, handler, mu)
}

// Status describes a transport's connection.
type Status struct {
	Connected bool
	Closed    bool // the user has closed the client, so nothing will ever be sent
	WillWrite bool // commands are buffered, so [Handler.BeforeWriteLocked] will be called
}

// A Handler receives a transport's events.
type Handler interface {
	// Accept decides whether a newly connected server may be used. It may send commands with exec.
	Accept(s *Server, exec Exec) error

	// Disconnected reports that the transport no longer uses a server.
	Disconnected(s *Server)

	// Up reports a new connection, also to one shard of a cluster. Down reports each failure to
	// connect to the server as a whole.
	Up()
	Down(cause error)

	// Tick is called several times a second while the transport is up.
	Tick()

	// BeforeWriteLocked lets the handler add commands to the next write.
	BeforeWriteLocked()
}

// Exec sends commands in one round trip and returns their replies.
type Exec func(commands ...[]string) ([]Reply, error)

// A Command is a request and the receiver of its result. The transport calls both methods
// with its [Mutex] held, so they must not block.
type Command interface {
	// Request returns what to send. It may build the arguments by appending to buf.
	Request(buf []string) Request

	// Done receives the result, which is valid only during the call. It returns false if the
	// reply is impossible for this command, which means that the connection is out of sync.
	Done(r *Result) (plausible bool)
}

// A Request is a Redis command or a script call.
type Request struct {
	Script *Script  // nil for a plain command
	Args   []string // the whole command, or what follows the script in EVAL
	Key    string   // orders and routes the command

	SendSource bool // use EVAL, because the server does not know the script's digest
	Replicate  bool // wait for [Config.Replicas]
	Identify   bool // the reply counts only if it is certain to come from the accepted server
	Redial     bool // if the server is down, try a new connection now; the command is exempt from queue limits
	Obsolete   bool // nobody needs the command to execute any more

	// TooLate, if set, is called before the command is written. If it returns true, the command does not execute.
	TooLate func() bool
}

// Stale reports whether it is too late to send the request.
func (r *Request) Stale() bool { return r.TooLate != nil && r.TooLate() }

// WriteMode says which goroutine may write a command to the socket.
type WriteMode uint8

const (
	// Inline lets the sender write if the connection is idle, which saves a goroutine switch.
	Inline WriteMode = iota

	// Background leaves the write to the transport. Callbacks and timers must use it, because
	// a blocked write would delay their other work.
	Background
)

// A Result is the outcome of a command: replied (Err is nil), not sent, or unknown.
type Result struct {
	Reply   Reply
	Err     error // why there is no reply
	Unknown bool  // with Err: the command may have executed, or may still execute

	ReplicaErr error // why the replicas have not acknowledged the write

	doubt doubt
}

// A doubt says that earlier commands without a reply may execute after this one.
type doubt struct {
	since    time.Time // when the last of them was given up; zero if there are none
	underway bool      // the connection of one is still open
}

func (d doubt) merge(other doubt) doubt {
	if other.since.After(d.since) {
		d.since = other.since
	}
	d.underway = d.underway || other.underway
	return d
}

// drainTime is how long a server may take to execute what it had received on an old connection.
const drainTime = time.Second

// Settles reports whether this reply supersedes all earlier commands: either they can no
// longer execute, or what they wrote has expired. ttl is the longest TTL that they set.
func (r *Result) Settles(ttl time.Duration) bool {
	return r.Err == nil && (r.doubt.since.IsZero() || time.Since(r.doubt.since) > ttl+drainTime)
}

// IsLatest is weaker than Settles: it reports whether the connections of all earlier commands without
// a reply are closed. Only a delay in the network could make one of them execute after this reply.
func (r *Result) IsLatest() bool { return r.Err == nil && !r.doubt.underway }

var (
	errClosed        = errors.New("the transport is closed")
	errQueueFull     = errors.New("too many commands are waiting for a reply")
	errServerChanged = errors.New("the client has connected to another server")
	errStale         = errors.New("not connected in time")
)

// query is a plain command that accepts any reply.
type query struct {
	args []string
	done func(*Result)
}

func (q *query) Request([]string) Request { return Request{Args: q.args} }

func (q *query) Done(r *Result) (plausible bool) {
	q.done(r)
	return true
}
