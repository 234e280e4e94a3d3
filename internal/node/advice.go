package node

import (
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// advice holds the arguments of an advisory operation.
type advice struct {
	keys     []string
	channels string
	args     []string
}

func (a *advice) appendKeys(buf []string) []string {
	return append(append(buf, strconv.Itoa(len(a.keys))), a.keys...)
}

// Advice is the reply to an advisory operation. Each operation sets some of its fields.
type Advice struct {
	Place Place // after a join

	Waiting int      // the number of waiters after one has left, or the length of a list
	Owners  []string // of the first in a list

	Keys []KeyState // for each key of a survey
}

// A Place is a waiter's position in a queue.
type Place struct {
	Ticket     int64
	Ahead      int           // the number of waiters before it
	NextExpiry time.Duration // until the lease of a waiter that may be frozen ends
	HookPrefix string        // what a client's hook has put before the key
}

// decodeAdviceLocked turns the reply to an advisory operation into a result.
func (c *command) decodeAdviceLocked(r *link.Reply) *Result {
	if r.Kind == link.KindError {
		result := &Result{Vote: Failed, Err: r.Error(), Unreachable: r.NeedsReconnect()}
		if isRefusal(r) && (c.kind == opJoin || c.kind == opLeave) {
			c.node.refuseQueuesLocked(result)
		}
		return result
	}
	var a *Advice
	switch c.kind {
	case opJoin:
		c.node.queueRefusal.until = time.Time{}
		a = decodeJoin(r)
	case opLeave:
		if r.Kind == link.KindInteger {
			a = &Advice{Waiting: int(r.N)}
		}
	case opWaiters, opReaders:
		a = decodeWaiters(r)
	case opSurvey:
		a = decodeSurvey(r, len(c.Op.advice.keys))
	}
	if a == nil {
		return implausible
	}
	return &Result{Vote: Yes, Advice: a}
}

func decodeJoin(r *link.Reply) *Advice {
	notInteger := func(item link.Reply) bool { return item.Kind != link.KindInteger }
	if len(r.Items) != 4 || slices.ContainsFunc(r.Items[:3], notInteger) {
		return nil
	}
	return &Advice{Place: Place{
		Ticket:     r.Items[0].N,
		Ahead:      int(r.Items[1].N),
		NextExpiry: time.Duration(max(r.Items[2].N, 0)) * time.Millisecond,
		HookPrefix: string(r.Items[3].Text),
	}}
}

func decodeWaiters(r *link.Reply) *Advice {
	if len(r.Items) == 0 || r.Items[0].Kind != link.KindInteger {
		return nil
	}
	a := &Advice{Waiting: int(r.Items[0].N)}
	for _, id := range r.Items[1:] {
		_, owner, _ := strings.Cut(string(id.Text), "@")
		a.Owners = append(a.Owners, owner)
	}
	return a
}

// refusalTime is how long a server's refusal of the queue is believed, unless a join succeeds.
const refusalTime = 30 * time.Second

// A refusal saves the requests that leave a queue, of which each release of a permit would send one.
type refusal struct {
	result *Result // nil if the server has never refused
	until  time.Time
}

// isRefusal reports whether an error reply comes from the server's kind or settings, and so will recur.
func isRefusal(r *link.Reply) bool {
	return isDenied(r.Error()) || r.HasCode("CROSSSLOT", "unknown command", "Unknown Redis command", "Unknown command")
}

func (n *Node) refuseQueuesLocked(result *Result) {
	if n.queueRefusal.result == nil {
		n.cfg.Log(slog.LevelWarn,
			"redlock: node refuses the queue of waiters; they are not served in order, and readers can starve writers",
			"error", result.Err, "remedy", "redlock doctor names the ACL permissions to grant")
	}
	n.queueRefusal = refusal{result: result, until: time.Now().Add(refusalTime)}
}
