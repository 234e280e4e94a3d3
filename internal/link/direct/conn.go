package direct

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

const (
	// linger is how long an abandoned connection stays half open. If it were closed while replies
	// still arrive, the kernel would reset it and discard commands that the server has not read.
	linger        = 2 * time.Second
	lingerAtClose = 100 * time.Millisecond
)

// conn is one connection of a direct transport. Three goroutines serve it: readLoop, writeLoop
// and monitor.
type conn struct {
	net.Conn
	transport *Transport
	server    link.Server
	replied   bool // the server has replied to a command; readLoop sets it with transport.mu held

	ctx context.Context // canceled when the connection ends
	end context.CancelCauseFunc

	wakeWriter chan struct{} // capacity 1

	writeLock   chan struct{} // capacity 1, full during a write; guards the next two fields
	writing     []byte
	writeFailed bool // possibly in mid-command, so nothing more may be written

	// transport.mu guards the remaining fields.
	replicas replicaGroup
	buffered []byte // encoded commands that are not written yet
	inFlight []sentCommand
	busy     bool // the last read returned several replies, so more commands are about to follow
	silence  link.Silence
}

type sentCommand struct {
	command   link.Command // nil for a WAIT
	replicate bool         // its result depends on the next WAIT
}

func newConn(d *Transport, socket net.Conn, address string) *conn {
	c := &conn{
		Conn:       socket,
		transport:  d,
		server:     link.Server{Address: address},
		wakeWriter: make(chan struct{}, 1),
		writeLock:  make(chan struct{}, 1),
	}
	c.ctx, c.end = context.WithCancelCause(d.ctx)
	return c
}

// sendLocked buffers a command and arranges for it to be written.
func (c *conn) sendLocked(command link.Command, mode link.WriteMode) error {
	r := c.transport.RequestLocked(command)
	if full := len(c.inFlight) >= link.MaxCommands || len(c.buffered) >= maxBytes; full && !r.Redials() {
		return link.ErrQueueFull
	}
	if r.Stale() {
		return link.ErrStale
	}
	idle := len(c.inFlight) == 0 && !c.busy // then the socket has room, and the write cannot block
	switch {
	case len(c.buffered) > 0: // a write is already arranged
	case mode == link.Inline && idle && link.TrySend(c.writeLock):
		c.transport.mu.AfterUnlock((*inlineWrite)(c))
	default:
		link.TrySend(c.wakeWriter)
	}
	c.encodeLocked(&r)
	replicate := r.Replicate && c.transport.cfg.Replicas > 0
	if replicate {
		c.replicas.needed = true
	}
	c.inFlight = append(c.inFlight, sentCommand{command, replicate})
	return nil
}

func (c *conn) encodeLocked(r *link.Request) {
	if r.Script == nil {
		c.buffered = appendCommand(c.buffered, r.Args...)
		return
	}
	c.buffered = appendHeader(c.buffered, '*', 2+len(r.Args))
	name, script := c.server.ScriptCall(r)
	c.buffered = appendArgs(c.buffered, name, script)
	c.buffered = appendArgs(c.buffered, r.Args...)
}

// inlineWrite is the task of a sender that writes its own command.
type inlineWrite conn

func (w *inlineWrite) Run() { (*conn)(w).flush(w.transport.cfg.ReplyTimeout) }

// writeLoop writes the buffered commands. It writes once more after the connection has ended,
// so that a command's follow-up reaches a server that is only slow.
func (c *conn) writeLoop() {
	for {
		select {
		case <-c.wakeWriter:
			runtime.Gosched() // lets concurrent callers add their commands to this write
			c.writeLock <- struct{}{}
			c.flush(c.transport.cfg.ReplyTimeout)
		case <-c.ctx.Done():
			c.writeLock <- struct{}{}
			c.flush(lingerAtClose)
			if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
				_ = half.CloseWrite()
			}
			return
		}
	}
}

// flush writes the buffered commands. The caller has taken writeLock, and flush releases it.
func (c *conn) flush(timeout time.Duration) {
	defer func() { <-c.writeLock }()
	if !c.takeBuffered() || c.writeFailed {
		return
	}
	err := c.SetWriteDeadline(time.Now().Add(timeout))
	if err == nil {
		_, err = c.Write(c.writing)
	}
	if err != nil {
		c.writeFailed = true
		c.end(err)
	}
}

// takeBuffered moves the buffered commands to c.writing, and reports whether there is anything to write.
func (c *conn) takeBuffered() bool {
	d := c.transport
	d.mu.Lock()
	defer d.mu.UnlockAndRun()
	open := c.ctx.Err() == nil
	if open && c.replicas.inFlight {
		return false
	}
	d.handler.BeforeWriteLocked()
	if open && c.replicas.needed {
		c.buffered = appendCommand(c.buffered, d.cfg.WaitCommand()...)
		c.inFlight = append(c.inFlight, sentCommand{})
		c.replicas.needed = false
		c.replicas.inFlight = true
	}
	c.buffered, c.writing = c.writing[:0], c.buffered
	return len(c.writing) > 0
}

// readLoop delivers replies until the connection fails, and returns the cause.
func (c *conn) readLoop() error {
	in := bufio.NewReaderSize(c, maxReply)
	result := new(link.Result)
	for {
		if err := c.readReplies(in, result); err != nil {
			return err
		}
		if c.busy { // only this goroutine writes it
			runtime.Gosched() // lets the woken callers fill the next write
		}
	}
}

// readReplies waits for more bytes and delivers the replies that are complete.
func (c *conn) readReplies(in *bufio.Reader, result *link.Result) error {
	data, err := readMore(in)
	if errors.Is(err, errReplyTooLong) {
		short, err := truncateString(in)
		if err != nil {
			return err
		}
		_, err = c.deliver(short, result)
		return err
	}
	if err != nil {
		return err
	}
	rest, err := c.deliver(data, result)
	_, _ = in.Discard(len(data) - len(rest))
	return err
}

// deliver passes the complete replies in data to their commands, and returns the remaining
// bytes. It returns an error if the connection must end. result is scratch space.
func (c *conn) deliver(data []byte, result *link.Result) (rest []byte, fatal error) {
	c.transport.mu.Lock()
	defer c.transport.mu.UnlockAndRun()
	delivered := 0
	for due := len(c.inFlight); len(data) > 0; {
		if delivered == due {
			fatal = link.ErrProtocol
			break
		}
		sent := c.inFlight[delivered]
		reply, rest, err := parseReply(data)
		if errors.Is(err, errIncomplete) {
			break
		}
		if err != nil {
			fatal = err
			break
		}
		data = rest
		delivered++
		*result = link.Result{Reply: reply, Doubt: c.transport.doubtLocked()}
		if !c.completeLocked(sent, result) {
			fatal = link.ErrProtocol
			break
		}
		if result.Reply.NeedsReconnect() {
			fatal = cmp.Or(fatal, result.Reply.Error())
		}
	}
	if delivered > 0 {
		c.inFlight = slices.Delete(c.inFlight, 0, delivered)
		c.replied = true
		c.busy = delivered > 1
		c.silence.Reset()
	}
	if fatal != nil {
		c.end(fatal) // before the receivers run, so that what they send goes to the next connection
	}
	return data, fatal
}

// completeLocked handles one reply, and reports whether it was plausible.
func (c *conn) completeLocked(sent sentCommand, result *link.Result) (plausible bool) {
	if isWait := sent.command == nil; isWait {
		link.TrySend(c.wakeWriter)
		err := c.transport.cfg.WaitError(&result.Reply)
		return c.replicas.finish(err) && !errors.Is(err, link.ErrProtocol)
	}
	if c.replicas.park(sent, result) {
		return true
	}
	return sent.command.Done(result)
}

// monitor ends the connection if the server falls silent or is replaced. Once the
// connection has ended, it interrupts readLoop and returns.
func (c *conn) monitor() {
	ticker := time.NewTicker(link.Tick)
	defer ticker.Stop()
	for ticks := 1; ; ticks++ {
		select {
		case <-c.ctx.Done():
			_ = c.SetReadDeadline(time.Now())
			_ = c.SetWriteDeadline(time.Now().Add(lingerAtClose))
			return
		case <-ticker.C:
			if ticks%int(c.server.CheckInterval()/link.Tick) == 0 || ticks%heartbeatTicks == 0 && c.needsHeartbeat() {
				for _, args := range c.server.CheckCommands() {
					c.transport.query(c.judge, args...)
				}
			}
			c.transport.handler.Tick()
			c.checkProgress()
		}
	}
}

// heartbeatTicks is the time between two heartbeats. With the reply timeout, it has to fit into a grace period.
const heartbeatTicks = 2

// needsHeartbeat reports whether the server is checked more often. It may vanish without closing the connection, as
// when its host reboots, or a proxy may keep the connection and move to another one.
func (c *conn) needsHeartbeat() bool {
	watchful := c.transport.cfg.Watchful
	return c.server.Identifiable() && watchful != nil && watchful()
}

// checkProgress ends a connection whose reply is overdue. It allows one more tick, because that fails
// every command in flight.
func (c *conn) checkProgress() {
	link.YieldToReplies()
	d := c.transport
	d.mu.Lock()
	defer d.mu.UnlockAndRun()
	if len(c.inFlight) == 0 {
		c.silence.Reset()
	} else if c.silence.Tick(d.cfg.ReplyTimeout + link.Tick) {
		c.end(fmt.Errorf("no reply for %v", d.cfg.ReplyTimeout))
	}
}

// judge ends the connection if a reply to the check shows another server.
func (c *conn) judge(r *link.Result) {
	if err := c.transport.handler.CheckLocked(&c.server, &r.Reply); err != nil {
		c.end(err)
	}
}

// drainAndClose closes the connection once the server has closed its side, or after linger.
func (c *conn) drainAndClose() {
	_ = c.SetReadDeadline(time.Now().Add(linger))
	stop := context.AfterFunc(c.transport.ctx, func() { _ = c.SetReadDeadline(time.Now().Add(lingerAtClose)) })
	defer stop()
	_, _ = io.Copy(io.Discard, c.Conn)
	_ = c.Close()
	c.transport.mu.Lock()
	defer c.transport.mu.UnlockAndRun()
	c.transport.lingering--
}
