package link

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
	"strconv"
	"time"
)

const (
	watchTick  = 250 * time.Millisecond
	checkEvery = 20          // ticks: the server is asked for its role, as a sign of life, too
	borrowed   = time.Second // that a connection out of a user's pool is kept without work

	// linger is how long a connection that was given up stays half open. Closed
	// while replies are still coming in, the kernel would reset it and throw away
	// what the server has not read yet: a release behind its acquire.
	linger     = 2 * time.Second
	lastLinger = 100 * time.Millisecond // at the end of the link
)

var errGivenBack = errors.New("the connection was given back")

// conn is one connection of a link. It is written and read at the same time.
type conn struct {
	net.Conn
	link     *Link
	server   Server
	scripts  [][]byte        // how each is called: EVALSHA and its digest
	answered bool            // a command; belongs to the reader
	shared   bool            // with the user: none of its connections is ours to drop
	ctx      context.Context // ends with the connection; its cause is why
	end      context.CancelCauseFunc

	outbox
}

// outbox is what is to be written. A command that finds nothing in flight is
// written by its caller: who is alone pays for no goroutine switch. All others are
// left to one writer. So is the first one after many answers at once: more are about
// to follow it, and to send them together saves a tenth of the time of 64 callers.
type outbox struct {
	flushNow func() // flush, made once so that it costs no allocation

	wake chan struct{} // capacity 1: the writer has something to do
	turn chan struct{} // capacity 1: full while somebody writes
	busy []byte        // what is being written; belongs to whoever has the turn
	cut  bool          // a write has failed, perhaps half-way; as busy
	out  []byte        // not yet written; guarded by link.mu
	idle int           // ticks since something was put in; guarded by link.mu
	many bool          // the last read has brought several answers; guarded by link.mu
}

// sendLocked has r written. Its sender writes only where nothing is in flight, so that
// there is room in the socket's buffer.
func (c *conn) sendLocked(r *Request, mode WriteMode) {
	switch {
	case len(c.out) > 0: // whoever is about to write that takes r along
	case len(c.link.queue) == 1 && !c.many && mode == Inline && offer(c.turn):
		c.link.mu.AfterUnlock(c.flushNow)
	default:
		offer(c.wake)
	}
	c.putLocked(r)
}

// putLocked adds a command to what is written next.
func (c *conn) putLocked(r *Request) {
	c.idle = 0
	switch {
	case r.Script == 0:
		c.out = appendHeader(c.out, '*', r.elements)
	case r.Text:
		c.out = appendArgs(appendHeader(c.out, '*', 2+r.elements), "EVAL", c.link.cfg.Scripts[r.Script-1])
	default:
		c.out = append(appendHeader(c.out, '*', 2+r.elements), c.scripts[r.Script-1]...)
	}
	c.out = append(c.out, r.body...)
	if c.waits(r) {
		c.out = appendCommand(c.out, "WAIT", strconv.Itoa(c.link.cfg.Replicas), c.link.cfg.ReplicaTimeout)
	}
}

// waits reports whether a WAIT follows r, with a reply of its own.
func (c *conn) waits(r *Request) bool { return r.Writes && c.link.cfg.Replicas > 0 }

// write is the writer's loop. At its end it writes what is left: a release must not
// stay behind its acquire.
func (c *conn) write() {
	for ended := false; !ended; {
		limit := c.link.cfg.Silence
		select {
		case <-c.wake:
		case <-c.ctx.Done():
			ended, limit = true, lastLinger
		}
		// Others are about to add theirs: one yield makes one write of many commands.
		// Without it a third of the throughput is gone.
		runtime.Gosched()
		c.turn <- struct{}{}
		c.flush(limit)
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

// flush writes what was put in. The caller has the turn, and gives it back.
func (c *conn) flush(limit time.Duration) {
	defer func() { <-c.turn }()
	c.link.mu.Lock()
	if add := c.link.cfg.BeforeWrite; add != nil {
		add()
	}
	c.out, c.busy = c.busy[:0], c.out
	c.link.mu.Unlock()
	if len(c.busy) == 0 || c.cut {
		return
	}
	// A server that does not read must not keep the writer for ever.
	err := c.SetWriteDeadline(time.Now().Add(limit))
	if err == nil {
		_, err = c.Write(c.busy)
	}
	if err != nil {
		c.cut = true
		c.end(err)
	}
}

// answer is a command with its result.
type answer struct {
	command Command
	result  Result
}

// read takes replies until the connection fails, and returns why. What one read of
// the socket has brought is handed out in one go.
func (c *conn) read() error {
	var answers []answer
	l, in := c.link, bufio.NewReaderSize(c, maxReply)
	for {
		b, err := more(in)
		if err != nil {
			return err
		}
		l.mu.Lock()
		due := l.queue // others add to it, and only the reader takes from it
		l.mu.Unlock()
		used := 0
		answers, used, err = c.match(b, due, answers[:0])
		_, _ = in.Discard(used)
		if len(answers) > 0 {
			c.answered = true
			l.mu.Lock()
			l.queue, l.overdue = slices.Delete(l.queue, 0, len(answers)), 0
			c.many = len(answers) > 1
			err = cmp.Or(deliverLocked(answers), err)
			l.mu.Unlock()
		}
		if err != nil {
			return err
		}
		clear(answers) // a quiet connection keeps no command alive
		if len(answers) > 1 {
			runtime.Gosched() // the callers that were woken go first: 2% more locks for 64 of them
		}
	}
}

// match adds the replies in b to answers, each with the command that is due for
// one, and returns how many bytes they took.
func (c *conn) match(b []byte, due []Command, answers []answer) (_ []answer, used int, err error) {
	for _, command := range due {
		a, rest := answer{command, Result{Confirmed: true, since: c.link.past.since}}, b[used:]
		a.result.Reply, rest, err = parseReply(rest)
		if err == nil && c.waits(command.Request()) {
			var replicas Reply
			replicas, rest, err = parseReply(rest)
			a.result.Confirmed = replicas.N >= int64(c.link.cfg.Replicas)
		}
		if err != nil {
			break
		}
		answers, used = append(answers, a), len(b)-len(rest)
	}
	switch {
	case errors.Is(err, errIncomplete):
		err = nil
	case err == nil && used < len(b):
		err = ErrOutOfStep
	}
	return answers, used, err
}

// deliverLocked hands results out. It returns an error where a reply cannot be trusted,
// or shows that this is not the server any more that it was: what comes behind the
// first is not believed.
func deliverLocked(answers []answer) (wrong error) {
	for i := range answers {
		a := &answers[i]
		if errors.Is(wrong, ErrOutOfStep) {
			a.result = Result{Err: wrong, Lost: true}
		}
		switch fits := a.command.Done(&a.result); {
		case !fits:
			wrong = ErrOutOfStep
		case wrong == nil && a.result.Reply.HasCode("READONLY", "MASTERDOWN", "NOAUTH", "KEPTOUT"):
			wrong = a.result.Reply.Error()
		}
	}
	return wrong
}

// watch ends a connection that is silent, or whose server has another role now. It
// returns when the connection has ended, and has the reader do so.
func (c *conn) watch() {
	ticker := time.NewTicker(watchTick)
	defer ticker.Stop()
	for ticks := 1; ; ticks++ {
		select {
		case <-c.ctx.Done():
			_ = c.SetReadDeadline(time.Now())
			_ = c.SetWriteDeadline(time.Now().Add(lastLinger)) // whoever still writes must not keep us
			return
		case now := <-ticker.C:
			if ticks%checkEvery == 0 {
				c.link.Ask(c.checkRole, "HELLO", "2")
			}
			c.judge(c.link.owner.Tick(now))
		}
	}
}

// judge ends a connection on which an answer is overdue, and one out of a user's
// pool that is not needed for now.
func (c *conn) judge(busy bool) {
	l := c.link
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case time.Duration(l.overdue)*watchTick > l.cfg.Silence:
		c.end(fmt.Errorf("no answer for %v", l.cfg.Silence))
	case len(l.queue) == 0 && !busy && l.cfg.Client != nil && time.Duration(c.idle)*watchTick > borrowed:
		l.conn = nil // at once: no command may come to it any more
		c.end(errGivenBack)
		_ = c.Close() // else hangUp keeps it out of the user's pool for as long as linger
	}
	c.idle++
	l.overdue++
	if len(l.queue) == 0 {
		l.overdue = 0
	}
}

// checkRole ends a connection whose server has another role than when it was admitted.
func (c *conn) checkRole(hello *Result) {
	if role := string(hello.Reply.Field("role").Text); role != "" && role != c.server.Role {
		c.end(fmt.Errorf("the server is a %s now", role))
	}
}

// hangUp closes the connection once the server has, or when that takes too long.
func (c *conn) hangUp() {
	_ = c.SetReadDeadline(time.Now().Add(linger))
	defer context.AfterFunc(c.link.life, func() { _ = c.SetReadDeadline(time.Now().Add(lastLinger)) })()
	_, _ = io.Copy(io.Discard, c.Conn)
	_ = c.Close()
}
