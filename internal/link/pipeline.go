package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

var errSkipped = errors.New("a hook of the client skipped the command")

// A pipeline is a group of commands that one worker sends in one round trip.
type pipeline struct {
	session  *pooledSession
	commands []pipelinedCommand
	checks   [][]string // follow the commands, to verify that the server is still the accepted one
	identify bool       // a command has set Request.Identify
	waits    bool       // a command needs the replicas
	doubt    doubt      // about earlier pipelines, when this one started
	ctx      context.Context
	cancel   context.CancelFunc

	// The transport's mutex guards these.
	ticks       int // since it was sent
	abandonedAt time.Time

	// The worker sets these.
	first           atomic.Pointer[onceCmd]
	waitsForRoom    atomic.Bool // the pool was full since the last tick
	timedOut        bool
	mayStillExecute bool // a command has no reply, and its connection may live on
}

type pipelinedCommand struct {
	queuedCommand
	args      []any
	replicate bool
	tooLate   func() bool
	result    Result // set by the worker
}

// pipelines holds those that have been recycled, which saves a sixth of the garbage of a busy client.
var pipelines = sync.Pool{New: func() any { return new(pipeline) }}

// recycle makes the memory of a pipeline that has delivered its results available to another.
func (pl *pipeline) recycle() {
	clear(pl.commands)
	*pl = pipeline{commands: pl.commands[:0]}
	pipelines.Put(pl)
}

func (pl *pipeline) add(c queuedCommand, r *Request, cfg *Config) {
	args := make([]any, 0, 2+len(r.Args))
	if r.Script != nil {
		name, script := pl.session.server.scriptCall(r)
		args = append(args, name, script)
	}
	replicate := r.Replicate && cfg.Replicas > 0
	args = appendAny(args, r.Args)
	pl.commands = append(pl.commands, pipelinedCommand{
		queuedCommand: c, args: args, replicate: replicate, tooLate: r.TooLate,
	})
	pl.waits = pl.waits || replicate
	pl.identify = pl.identify || r.Identify
}

// sealLocked prepares a pipeline for sending. The pool reconnects without notice, so some pipelines
// also check the server. In a cluster, only the slot's master accepts a command anyway.
func (pl *pipeline) sealLocked(parent context.Context) {
	pl.ctx, pl.cancel = context.WithCancel(parent)
	s := pl.session
	if s.server.IsCluster() {
		return
	}
	if pl.identify && s.server.RunID != "" {
		pl.checks = append(pl.checks, infoServerCommand)
	}
	if time.Since(s.checkedAt) >= checkInterval && s.server.Role != "" {
		s.checkedAt = time.Now()
		pl.checks = append(pl.checks, s.server.roleCommand)
	}
}

// execute sends a pipeline and stores the results in it.
func (p *pooled) execute(pl *pipeline) {
	p.checkMaster(pl.ctx)
	r := p.route.Load()
	if p.cfg.Replicas > 0 && pl.session.server.IsCluster() { // also without WAIT, so that the same hooks run
		p.executeOnMaster(pl, r)
		return
	}
	p.roundTrip(pl, r.withFiniteTimeout(abandonedFor*pl.session.timeout), pl.commands, nil)
}

// abandonedFor is how many pipeline timeouts a client without its own may stay blocked on a connection.
const abandonedFor = 5

// isWaitingForRoom reports whether pl has had to wait for a connection since the last call.
func (pl *pipeline) isWaitingForRoom(r *route) bool {
	if pl.waitsForRoom.Swap(false) {
		return true
	}
	first := pl.first.Load()
	return first != nil && !first.read.Load() && r.isPoolFull()
}

// roundTrip sends some commands of pl through a client, each after the optional command before.
func (p *pooled) roundTrip(pl *pipeline, via redis.Cmdable, commands []pipelinedCommand, before []string) {
	whenPoolHasRoom(pl.ctx, func() bool {
		busy := p.tryRoundTrip(pl, via, commands, before)
		pl.waitsForRoom.Store(busy)
		return busy
	})
}

// tryRoundTrip reports whether the client was too busy to send any of the commands.
func (p *pooled) tryRoundTrip(pl *pipeline, via redis.Cmdable, commands []pipelinedCommand, before []string) bool {
	pipe := via.Pipeline()
	queue := func(args []any, tooLate func() bool) *onceCmd {
		cmd := &onceCmd{Cmd: redis.NewCmd(pl.ctx, args...), tooLate: tooLate}
		_ = pipe.Process(pl.ctx, cmd)
		return cmd
	}
	sent := make([]*onceCmd, len(commands))
	for i := range commands {
		if before != nil {
			queue(appendAny(nil, before), nil)
		}
		sent[i] = queue(commands[i].args, commands[i].tooLate)
	}
	var wait *redis.Cmd
	if pl.waits {
		wait = queue(appendAny(nil, p.cfg.waitCommand()), nil).Cmd
	}
	var checks []*redis.Cmd
	for _, args := range pl.checks {
		checks = append(checks, queue(appendAny(nil, args), nil).Cmd)
	}
	pl.first.Store(sent[0])
	_, execErr := pipe.Exec(pl.ctx)
	for _, cmd := range sent {
		cmd.restoreErr()
	}
	if execErr != nil && !slices.ContainsFunc(sent, func(c *onceCmd) bool { return !p.turnedAway(c) }) {
		for i := range commands {
			commands[i].result = Result{Err: Sanitize(execErr)}
		}
		return true
	}

	var replicaErr, checkErr error
	if wait != nil {
		reply, err := replyOf(wait, execErr)
		replicaErr = cmp.Or(Sanitize(err), p.cfg.waitError(&reply))
	}
	for _, check := range checks {
		reply, err := replyOf(check, execErr)
		checkErr = cmp.Or(checkErr, Sanitize(err), pl.session.server.checkUnchanged(&reply))
	}
	for i, cmd := range sent {
		c := &commands[i]
		switch reply, err := replyOf(cmd.Cmd, execErr); {
		case err != nil:
			c.result = Result{Err: Sanitize(err), Unknown: !neverSent(err)}
			pl.mayStillExecute = pl.mayStillExecute || c.result.Unknown && !isDisconnect(err)
			pl.timedOut = pl.timedOut || isTimeout(err)
		case checkErr != nil:
			c.result = Result{Err: checkErr, Unknown: true}
		case c.replicate:
			c.result = Result{Reply: reply, ReplicaErr: replicaErr}
		default:
			c.result = Result{Reply: reply}
		}
	}
	return false
}

// turnedAway reports whether the client did not send a command because its pool is full or its Limiter
// has refused. The error of a Limiter can be anything.
func (p *pooled) turnedAway(c *onceCmd) bool {
	err := c.Err()
	if errors.Is(err, redis.ErrPoolExhausted) || errors.Is(err, redis.ErrPoolTimeout) {
		return true
	}
	unexplained := ignoreReply(err) != nil && !neverSent(err) && !isDisconnect(err) && !isTimeout(err)
	return unexplained && !c.read.Load() && p.route.Load().hasLimiter()
}

// replyOf returns the server's reply to cmd, which may be an error reply, or why there is none.
func replyOf(cmd *redis.Cmd, execErr error) (Reply, error) {
	value, err := cmd.Result()
	switch {
	case err == nil && value != nil:
		return toReply(value), nil
	case err == nil:
		return Reply{}, cmp.Or(execErr, errSkipped)
	case errors.Is(err, redis.Nil):
		return toReply(nil), nil
	}
	if reply, ok := errors.AsType[redis.Error](err); ok {
		return Reply{Kind: KindError, Text: []byte(reply.Error())}, nil
	}
	return Reply{}, err
}

// toReply converts a value that go-redis has decoded from RESP2 or RESP3. A status becomes a string.
func toReply(value any) Reply {
	array := Reply{Kind: KindArray}
	switch value := value.(type) {
	case nil:
		return Reply{Kind: KindString, Null: true}
	case int64:
		return Reply{Kind: KindInteger, N: value}
	case []any:
		for _, item := range value {
			array.Items = append(array.Items, toReply(item))
		}
	case map[any]any:
		for name, item := range value {
			array.Items = append(array.Items, toReply(name), toReply(item))
		}
	default:
		return Reply{Kind: KindString, Text: fmt.Append([]byte{}, value)}
	}
	return array
}

func appendAny(to []any, args []string) []any {
	for _, arg := range args {
		to = append(to, arg)
	}
	return to
}
