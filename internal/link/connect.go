package link

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// past is what a new connection has to know of the older ones.
type past struct {
	runID string    // of the server that was found last
	cut   []Server  // whose connections ended with commands in flight, and may not be dropped yet
	since time.Time // when a connection was made that could not have them dropped
}

// maxCut is how many connections to servers that are not there now are kept.
const maxCut = 16

// errAnother says that an address leads to another server than the last time. A load
// balancer does so in turn, and is refused while it does.
var errAnother = errors.New("it leads to another server each time")

// connect opens a connection that is ready for commands: authenticated, on the
// right database, and with nothing of the older ones behind it. The dial alone is
// bounded by limit.
func (l *Link) connect(limit time.Duration) (*conn, error) {
	ctx, cancel := context.WithTimeout(l.life, l.cfg.ConnectTimeout)
	defer cancel()
	address, err := l.cfg.Address, error(nil)
	if l.cfg.Resolve != nil {
		if address, err = l.cfg.Resolve(ctx); err != nil {
			return nil, err
		}
	}
	c, err := l.open(ctx, address, limit)
	if errors.Is(err, errAnother) { // after a failover it is the same one from now on
		c, err = l.open(ctx, address, limit)
	}
	if err != nil {
		return nil, l.explain(err)
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	err = l.owner.Admit(&c.server, c.ask)
	if !stop() { // the time was up, with the server admitted or not
		l.owner.Leave(&c.server)
		err = l.explain(ctx.Err())
	}
	if err != nil {
		c.end(err)
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// open makes a connection, and ends it where the handshake fails.
func (l *Link) open(ctx context.Context, address string, limit time.Duration) (*conn, error) {
	c := &conn{link: l, server: Server{Address: address}}
	c.wake, c.turn = make(chan struct{}, 1), make(chan struct{}, 1)
	c.flushNow = func() { c.flush(l.cfg.Silence) }
	c.ctx, c.end = context.WithCancelCause(l.life)
	var own *redis.Client
	var err error
	if l.cfg.Client != nil {
		c.Conn, err = c.borrow(ctx)
	} else {
		c.Conn, own, err = l.dial(ctx, address, limit)
	}
	if err != nil {
		c.end(err)
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() }) // go-redis heeds a deadline alone
	if own != nil {
		err = own.Ping(ctx).Err()
		_ = own.Close()
	}
	if err == nil {
		err = c.introduce()
	}
	if !stop() { // the closed connection is not what is wrong
		err = ctx.Err()
	}
	if err != nil {
		c.end(err)
		_ = c.Close()
		return nil, context.Cause(c.ctx) // a user's client knows better why
	}
	return c, nil
}

// dial opens a connection, and makes a client that logs in on it with its first
// command, gets no other one, and does not close it. go-redis is given an open one
// since its pool would cache a failed dial, probe by itself and log each one.
func (l *Link) dial(ctx context.Context, address string, limit time.Duration) (net.Conn, *redis.Client, error) {
	dialing, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := l.cfg.Dial(dialing, l.cfg.Network, address)
	if err != nil {
		return nil, nil, err
	}
	host, _, _ := net.SplitHostPort(address)
	if config := l.cfg.TLS(host); config != nil {
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, nil, fmt.Errorf("%w: %w", errHandshake, err)
		}
		conn = secure
	}
	username, password, err := l.cfg.Credentials(ctx)
	if err != nil { // a failed dial to Dialing: the server has no part in it
		_ = conn.Close()
		return nil, nil, &net.OpError{Op: "dial", Err: &net.OpError{Op: "Credentials", Err: InWords(err)}}
	}
	if username != "" && password == "" {
		password = "none" // go-redis logs in only with one; a user without takes any
	}
	return conn, redis.NewClient(&redis.Options{
		Addr: address, Username: username, Password: password, DB: l.cfg.DB,
		Dialer: func(context.Context, string, string) (net.Conn, error) { return &lent{Conn: conn}, nil },
		OnConnect: func(ctx context.Context, c *redis.Conn) error {
			if l.cfg.ClientName != "" {
				_ = c.ClientSetName(ctx, l.cfg.ClientName).Err() // a user without the right to it can do all the rest
			}
			return nil
		},
		Protocol:                 2,
		MaxRetries:               -1,   // a command that is sent again could see its own key
		ContextTimeoutEnabled:    true, // a deadline has to count
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}), nil
}

// lent is a connection that outlives the client that has it. A server that is full, say,
// answers the first command with that, whatever it is, and hangs up. go-redis takes the
// answer for one to HELLO, and goes on: so the end of the connection repeats it.
type lent struct {
	net.Conn
	refusal error
}

func (*lent) Close() error { return nil }

func (c *lent) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && b[0] == '-' {
		c.refusal = serverError(string(b[1:n]))
	}
	if err != nil {
		err = cmp.Or(c.refusal, err)
	}
	return n, err
}

func (c *lent) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err != nil { // perhaps it was told why before anybody had asked
		_, _ = c.Read(make([]byte, maxReply))
		err = cmp.Or(c.refusal, err)
	}
	return n, err
}

// explain says what a failure to connect means, and which setting is at fault.
func (l *Link) explain(err error) error {
	reached, perhaps := !Dialing(err), ""
	switch {
	case errors.Is(err, errHandshake):
		perhaps = " (perhaps it does not speak TLS)"
	case reached && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		perhaps = " (perhaps it wants TLS, or a client certificate)"
	}
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return fmt.Errorf("no connection within %v%s", l.cfg.ConnectTimeout, perhaps)
	}
	for _, f := range faults {
		if said, _ := regexp.MatchString(f.says, err.Error()); said && reached {
			said := strings.TrimPrefix(InWords(err).Error(), errHandshake.Error()+": ")
			return l.owner.Blame(&Fault{f.Setting, f.Want, f.Why + ": " + said})
		}
	}
	return fmt.Errorf("connect: %w%s", InWords(err), perhaps)
}

// introduce asks the server what it is, loads the scripts, and settles what was
// sent before.
func (c *conn) introduce() error {
	if err := c.SetDeadline(time.Time{}); err != nil { // go-redis has set one
		return err
	}
	questions := [][]string{{"HELLO", "2"}, {"INFO", "server"}}
	for _, text := range c.link.cfg.Scripts {
		questions = append(questions, []string{"SCRIPT", "LOAD", text})
	}
	replies, err := c.ask(questions)
	if err != nil {
		return err
	}
	// A proxy or an access list may refuse either.
	hello, info := replies[0], string(replies[1].Text)
	c.server.ID = hello.Field("id").N
	c.server.Role, c.server.Mode = string(hello.Field("role").Text), string(hello.Field("mode").Text)
	_, id, _ := strings.Cut(info, "\nrun_id:")
	c.server.RunID, _, _ = strings.Cut(id, "\r")
	before := c.link.past.runID
	c.link.past.runID = c.server.RunID
	if before != "" && before != c.server.RunID && c.link.cfg.Client == nil {
		return errAnother
	}
	for i, r := range replies[2:] {
		// SHA-1 is not ours to compute where only FIPS 140 algorithms may be used.
		call, text := "EVALSHA", string(r.Text)
		if r.Kind == '-' { // a user who may not load scripts sends them in full
			call, text = "EVAL", c.link.cfg.Scripts[i]
		}
		c.scripts = append(c.scripts, appendArgs(nil, call, text))
	}
	return c.settle()
}

// settle is the barrier: the server drops the connections that ended with commands
// in flight. Where it cannot be asked for that, what was sent on them is left to
// expire. Another server than theirs is not asked: it may know a stranger by the
// same number. It may be theirs again later.
func (c *conn) settle() error {
	var kills [][]string
	var others []Server
	past, unsure := &c.link.past, false
	for _, old := range past.cut {
		switch {
		case old.RunID == "" || c.server.RunID == "" || old.ID == 0 || c.shared: // which could mean another client
			unsure = true
		case old.RunID != c.server.RunID:
			others = append(others, old)
		default:
			kills = append(kills, []string{"CLIENT", "KILL", "ID", strconv.FormatInt(old.ID, 10)})
		}
	}
	replies, err := c.ask(kills)
	if err != nil {
		return err
	}
	if unsure || slices.ContainsFunc(replies, func(r Reply) bool { return r.Kind == '-' }) {
		past.since = time.Now()
	}
	past.cut = others[max(0, len(others)-maxCut):]
	return nil
}

// ask sends commands, and returns their replies.
func (c *conn) ask(commands [][]string) ([]Reply, error) {
	var out []byte
	for _, args := range commands {
		out = appendCommand(out, args...)
	}
	if _, err := c.Write(out); err != nil {
		return nil, err
	}
	in, b := bufio.NewReaderSize(c, maxReply), []byte(nil)
	for {
		replies, _, err := parseBody('*', len(commands), b, 0) // as one array
		if errors.Is(err, errIncomplete) {
			if b, err = more(in); err == nil {
				continue
			}
		}
		return replies.Items, err
	}
}
