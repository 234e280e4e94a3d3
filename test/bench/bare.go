package bench

import (
	"bufio"
	"context"
	"errors"
	"net"

	"github.com/redlock-go/redlock/internal/scripts"
)

// bare is the least that it takes to hand one resource from one process to another over
// all servers. It sends a plain SET and the release, both encoded beforehand, stays
// subscribed, and has no clock and no time-out: it is no lock, but the limit of one.
type bare struct {
	conns            []net.Conn
	acquire, release []byte
	lines            chan line    // of all connections
	unanswered       []int        // by server
	released         map[int]bool // the servers that have published since the last acquire
}

// line is one that a server has sent.
type line struct {
	server  int
	text    string
	message bool
}

// openBare serves one caller, until the process ends.
func openBare(addrs []string) (Take, error) {
	byResource := map[string]*bare{}
	return func(ctx context.Context, resource string) (func(context.Context) error, error) {
		b := byResource[resource]
		if b == nil {
			b = &bare{lines: make(chan line, 64), unanswered: make([]int, len(addrs)), released: map[int]bool{}}
			byResource[resource] = b
			for i, addr := range addrs {
				if err := b.connect(i, addr, resource); err != nil {
					return nil, err
				}
			}
		}
		return b.give, b.take(ctx)
	}, nil
}

func (b *bare) connect(server int, addr, resource string) error {
	conn, replies, digest, err := greet(addr, 2, "SCRIPT", "LOAD", scripts.Release)
	_, messages, _, deaf := greet(addr, 6, "SUBSCRIBE", "redlock:released:0:"+resource)
	if err := errors.Join(err, deaf); err != nil {
		return err
	}
	b.conns = append(b.conns, conn)
	b.acquire, b.release = encodePairs(digest, resource)
	go func() {
		for replies.Scan() {
			b.lines <- line{server: server, text: replies.Text()}
		}
	}()
	go func() {
		for messages.Scan() {
			if messages.Text() == "message" {
				b.lines <- line{server: server, message: true}
			}
		}
	}()
	return nil
}

// greet connects, sends a command, and reads the lines of its reply up to the last.
func greet(addr string, lines int, args ...string) (conn net.Conn, in *bufio.Scanner, last string, err error) {
	if conn, err = net.Dial("tcp", addr); err != nil {
		return nil, nil, "", err
	}
	_, err = conn.Write(encode(args...))
	in = bufio.NewScanner(conn)
	for range lines {
		in.Scan()
	}
	return conn, in, in.Text(), errors.Join(err, in.Err())
}

func (b *bare) take(ctx context.Context) error {
	for ctx.Err() == nil {
		for len(b.lines) > 0 {
			b.next(ctx)
		}
		clear(b.released)
		if b.ask(ctx, b.acquire) {
			return nil
		}
		_ = b.give(ctx) // what a minority has granted
		for ctx.Err() == nil && len(b.released) <= len(b.conns)/2 {
			b.next(ctx)
		}
	}
	return ctx.Err()
}

func (b *bare) give(ctx context.Context) error {
	b.ask(ctx, b.release)
	return nil
}

// ask returns with the vote that decides.
func (b *bare) ask(ctx context.Context, command []byte) bool {
	for i, conn := range b.conns {
		_, _ = conn.Write(command)
		b.unanswered[i]++
	}
	yes, no := 0, 0
	for ctx.Err() == nil && max(yes, no) <= len(b.conns)/2 {
		switch b.next(ctx) {
		case "":
		case "+OK":
			yes++
		default:
			no++
		}
	}
	return yes > len(b.conns)/2
}

// next takes a line, and returns it if it answers the last command.
func (b *bare) next(ctx context.Context) string {
	select {
	case l := <-b.lines:
		if l.message {
			b.released[l.server] = true
		} else if b.unanswered[l.server]--; b.unanswered[l.server] == 0 {
			return l.text
		}
	case <-ctx.Done():
	}
	return ""
}
