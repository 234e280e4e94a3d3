package goredis

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
)

// This file has all that the transport needs from go-redis beyond its documented API. Each item protects
// mutual exclusion, and has a test in undocumented_test.go that fails if go-redis changes.
//
//  1. A client from NewFailoverClient has the address "FailoverClient", and its Dialer looks up the master
//     and closes the connections to any other. See isFailoverClient and queryMaster.
//  2. WithTimeout copies the options, and a subscription runs their OnConnect. See execAside.
//  3. A command's Args is called when it is written, and its SetErr when its reply is read. See onceCmd.

func isFailoverClient(client *redis.Client) bool { return client.Options().Addr == "FailoverClient" }

// queryMaster makes a client from NewFailoverClient look up its master.
func queryMaster(ctx context.Context, client *redis.Client) error {
	options := client.Options()
	conn, err := options.Dialer(ctx, options.Network, options.Addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

var errNoReplies = errors.New("the commands were not sent")

// execAside sends commands on a new connection that is not part of the pool. Only a subscription gets such
// a connection through the client's hooks, and only OnConnect can use it for other commands. The options that
// it changes are those of a copy. Behind a wrapper that hides its client, execAside has to use the pool.
func execAside(ctx context.Context, via redis.UniversalClient, commands [][]string) ([]link.Reply, error) {
	client, isBare := via.(*redis.Client)
	if !isBare {
		return tryExecOn(ctx, via, commands)
	}
	timeout := timeLeft(ctx)
	if link.SetsNoDeadlines(client) {
		timeout = -1
	}
	clone := client.WithTimeout(timeout)
	replies, err := []link.Reply(nil), errNoReplies
	if clone.Options() == client.Options() {
		return nil, err
	}
	onConnect := clone.Options().OnConnect
	clone.Options().OnConnect = func(ctx context.Context, conn *redis.Conn) error {
		if onConnect != nil {
			if err := onConnect(ctx, conn); err != nil {
				return err
			}
		}
		replies, err = tryExecOn(ctx, conn, commands)
		return err
	}
	pubsub := clone.Subscribe(ctx)
	defer func() { _ = pubsub.Close() }()
	if connectErr := pubsub.Ping(ctx); connectErr != nil && replies == nil {
		return nil, connectErr
	}
	return replies, err
}

// onceCmd is a command that go-redis does not resend after a network error. A second copy could
// find the key that the first one has set, or arrive after its release. It also observes when it is written.
type onceCmd struct {
	*redis.Cmd
	tooLate    func() bool // see link.Request.TooLate; only scripts have it
	written    atomic.Bool // or a hook has read its arguments
	unanswered atomic.Bool // since then
}

func (*onceCmd) NoRetry() bool { return true }

// Args is called when go-redis writes the command, which may be long after it got it. A command cannot
// be removed from a pipeline, so one that is too late calls a script that does not exist.
func (c *onceCmd) Args() []any {
	c.written.Store(true)
	c.unanswered.Store(true)
	if c.tooLate != nil && c.tooLate() {
		return append([]any{"EVALSHA", strings.Repeat("0", 40)}, c.Cmd.Args()[2:]...)
	}
	return c.Cmd.Args()
}

func (c *onceCmd) SetErr(err error) {
	c.unanswered.Store(false)
	c.Cmd.SetErr(err)
}

// hasStaleErr reports whether the command may have executed, although its error says that it has not. A cluster
// client makes another attempt after a redirect or a failed dial. If the connection then breaks, it sets that
// error only on the commands that have none.
func (c *onceCmd) hasStaleErr() bool {
	err := c.Err()
	return err != nil && c.unanswered.Load() && (isRedirect(err) || neverSent(err))
}
