package node

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
)

// quarantine applies the restart guard to new connections. The server stores when its current
// incarnation was first seen (admit.lua), and every write checks the guard again (guard.lua).
type quarantine struct {
	sighting string // identifies the last quarantined incarnation
	err      *quarantineError
}

type quarantineError struct{ until string }

func (rec *quarantineError) Error() string {
	return "quarantined until " + rec.until + ": the server restarted and may have lost locks, or is new to the guard"
}

// check returns an error while the server is quarantined, or if it cannot run admit.lua.
func (q *quarantine) check(n *Node, exec link.Exec) error {
	args := []string{"1", stateKey, "", n.guardMillis, n.cfg.KeyPrefix}
	// An ACL that denies EVAL must fail now, or nobody would notice it before the server's next restart.
	replies, err := exec([]string{"EVAL", "return 1", "0", ""}, append([]string{"EVALSHA", admitScript.Digest}, args...))
	if err == nil && replies[0].Kind != link.KindError {
		replies = replies[1:]
	}
	if err == nil && replies[0].HasCode("NOSCRIPT") {
		replies, err = exec(append([]string{"EVAL", admitScript.Source}, args...))
	}
	if err != nil {
		return link.Sanitize(err)
	}
	reply := replies[0]
	if isOutage(&reply) {
		return reply.Error()
	}
	if len(reply.Items) != 3 {
		return &link.Fault{Problem: fmt.Sprintf("does not support restart_guard: %v", reply.Error())}
	}
	sighting, remaining := string(reply.Items[0].Text), reply.Items[1]
	if remaining.IsInteger(0) {
		return nil
	}
	if q.err == nil || sighting != q.sighting { // else keep the text stable, so that it is logged once
		until := time.Now().Add(time.Duration(remaining.N) * time.Millisecond)
		q.sighting = sighting
		q.err = &quarantineError{until.Format(time.DateTime)}
	}
	return q.err
}

// scriptFailure matches an error that has occurred inside a script, as when INFO lacks a field. Such an error has
// no code, and each server words it differently.
var scriptFailure = regexp.MustCompile(`\b(user_script|scripts?|Lua)\b`)

// isOutage reports whether r is an error that says nothing about the server's support for the guard. Such an error
// names a state of the server, or comes from outside the script, for example from a proxy.
func isOutage(r *link.Reply) bool {
	if r.HasCode("OOM", "NOREPLICAS", "MISCONF", "READONLY", "MASTERDOWN", "LOADING", "BUSY") {
		return true
	}
	lacksSupport := isRefusal(r) || scriptFailure.Match(r.Text)
	return r.Kind == link.KindError && !lacksSupport
}

// A server that is up when Admit starts replies within these two, which cover connecting.
const (
	promptDelay      = 250 * time.Millisecond
	promptRoundTrips = 12
)

// Admit ends the quarantine of the incarnation that the server has when Admit is called. A server
// that is young and replies late may have restarted since, and is not admitted.
func (n *Node) Admit(ctx context.Context) error {
	start := time.Now()
	return n.ForEachMaster(ctx, func(client redis.UniversalClient) error { return n.admit(ctx, client, start) })
}

func (n *Node) admit(ctx context.Context, client redis.Cmdable, start time.Time) error {
	sighting, age, err := n.runAdmit(ctx, client, "")
	if err != nil {
		return err
	}
	if delay := time.Since(start); age < delay {
		if _, _, err := n.runAdmit(ctx, client, ""); err != nil {
			return err
		}
		roundTrip := time.Since(start) - delay
		if delay > promptDelay+promptRoundTrips*roundTrip {
			return errors.New("the server may have restarted during the call")
		}
	}
	_, _, err = n.runAdmit(ctx, client, sighting)
	return err
}

// runAdmit runs admit.lua. It uses a pipeline, so that a client's hooks treat it like the lock commands.
func (n *Node) runAdmit(ctx context.Context, client redis.Cmdable, admit string) (string, time.Duration, error) {
	pipeline := client.Pipeline()
	cmd := pipeline.Do(ctx, "EVAL", admitScript.Source, "1", stateKey, admit, n.guardMillis, n.cfg.KeyPrefix)
	if _, err := pipeline.Exec(ctx); err != nil {
		return "", 0, link.Sanitize(err)
	}
	reply, _ := cmd.Slice()
	if len(reply) != 3 {
		return "", 0, link.ErrProtocol
	}
	sighting, _ := reply[0].(string)
	age, _ := reply[2].(int64)
	return sighting, time.Duration(age) * time.Millisecond, nil
}
