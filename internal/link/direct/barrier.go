package direct

import (
	"slices"
	"strconv"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// A barrier keeps commands in order across connections. A server may still execute what it
// received on a connection that we gave up, even after commands on its successor. Each new
// connection therefore starts by killing its predecessors. See [link.Result.Settles].
//
// Behind several proxies, as in Redis Cloud, CLIENT KILL may not reach a predecessor.
type barrier struct {
	predecessors []link.Server // connections that ended with commands in flight
	failed       time.Time     // when one of them last could not be killed
}

// maxPredecessors limits the connections that are remembered for other servers than the current one.
const maxPredecessors = 16

func (b *barrier) add(s link.Server) { b.predecessors = append(b.predecessors, s) }

// pass kills the predecessors on the current server. Those on another server are kept until the
// address leads there again, because a client ID is meaningful only to the server that issued it.
func (b *barrier) pass(current *link.Server, exec link.Exec) error {
	var kills [][]string
	var elsewhere []link.Server
	unidentified := false
	for _, old := range b.predecessors {
		switch {
		case old.RunID == "" || current.RunID == "" || old.ClientID == 0:
			unidentified = true
		case old.RunID != current.RunID:
			elsewhere = append(elsewhere, old)
		default:
			kills = append(kills, []string{"CLIENT", "KILL", "ID", strconv.FormatInt(old.ClientID, 10)})
		}
	}
	replies, err := exec(kills...)
	if err != nil {
		return err
	}
	denied := slices.ContainsFunc(replies, func(r link.Reply) bool { return r.Kind == link.KindError })
	if unidentified || denied {
		b.failed = time.Now()
	}
	b.predecessors = elsewhere[max(0, len(elsewhere)-maxPredecessors):]
	return nil
}
