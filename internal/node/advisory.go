package node

import (
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// advisoryArgs holds the arguments of an advisory operation.
type advisoryArgs struct {
	keys     []string
	channels string
	args     []string
}

func (a *advisoryArgs) appendKeys(buf []string) []string {
	return append(append(buf, strconv.Itoa(len(a.keys))), a.keys...)
}

// A Place is a waiter's position in a queue.
type Place struct {
	Ticket     int64
	Ahead      int           // the number of waiters before it
	NextExpiry time.Duration // until the lease of a waiter that may be frozen ends
	HookPrefix string        // what a client's hook has put before the key
}

// decodeAdvisoryLocked turns the reply to an advisory operation into a result.
func (c *command) decodeAdvisoryLocked(r *link.Reply) *Result {
	if r.Kind == link.KindError {
		result := &Result{Vote: Failed, Err: r.Error(), Unreachable: r.NeedsReconnect()}
		if isRefusal(r) && (c.kind == opJoin || c.kind == opLeave) {
			c.node.refuseQueuesLocked(result)
		}
		return result
	}
	switch c.kind {
	case opJoin:
		c.node.queueRefusal.until = time.Time{}
		return decodeJoin(r)
	case opLeave:
		return decodeLeave(r)
	case opSurvey:
		return decodeSurvey(r, len(c.Op.args.keys))
	case opStatus:
		return decodeStatus(r)
	default: // opWaiters and opReaders
		return decodeList(r)
	}
}

func decodeLeave(r *link.Reply) *Result {
	if r.Kind != link.KindInteger {
		return implausible
	}
	return &Result{Vote: Yes, Count: int(r.N)}
}

func decodeJoin(r *link.Reply) *Result {
	notInteger := func(item link.Reply) bool { return item.Kind != link.KindInteger }
	if len(r.Items) != 4 || slices.ContainsFunc(r.Items[:3], notInteger) {
		return implausible
	}
	return &Result{Vote: Yes, Place: &Place{
		Ticket:     r.Items[0].N,
		Ahead:      int(r.Items[1].N),
		NextExpiry: time.Duration(max(r.Items[2].N, 0)) * time.Millisecond,
		HookPrefix: string(r.Items[3].Text),
	}}
}

func decodeList(r *link.Reply) *Result {
	if len(r.Items) == 0 || r.Items[0].Kind != link.KindInteger {
		return implausible
	}
	list := &Result{Vote: Yes, Count: int(r.Items[0].N)}
	for _, id := range r.Items[1:] {
		_, owner, _ := strings.Cut(string(id.Text), "@")
		list.Owners = append(list.Owners, owner)
	}
	return list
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
