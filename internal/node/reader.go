package node

import (
	"strconv"

	"github.com/redlock-go/redlock/internal/link"
)

// The operations of a reader are those of any lock. Only their commands differ: reader.lua performs them all.

const (
	// ReadersMarker is the value of a key that readers hold. No token can equal it, because of the control character.
	ReadersMarker = "\x1ereaders"

	// WriterWaits takes the place of the holder's token if a reader is refused for the sake of a waiting writer.
	WriterWaits = "\x1equeue"
)

// Arrive is the acquire of a reader that has not waited. It is also refused while a writer is in the queue.
func Arrive(op Op) Op {
	op.arriving = true
	return op
}

// takenByReaders is the result of a writer's repair on a node whose key has the marker.
var takenByReaders = &Result{Vote: No}

// holdOffReaders makes a node refuse new readers for the length of a lease in the queue, as if a writer waited.
// Readers cannot win while the writer is valid, but their overlapping attempts could keep the marker on the node
// forever, and prevent its repair. Nobody listens for this waiter, so real ones remove it.
func holdOffReaders(key string) Op { return Queue{Key: key}.Join("0000000000000000.0@repair", 1) }

// Readers lists the readers of key. The reply is that of [Waiters].
func Readers(key string) Op { return keyOp(opReaders, key, "") }

// DropReaders deletes the set of readers of key, unless they still hold it.
func DropReaders(key string) Op {
	op := Delete(key, "")
	op.shared = true
	op.Quiet = true
	return op
}

// encodeForReader returns the command for an operation of a reader.
func (n *Node) encodeForReader(kind opKind, op *Op, buf []string) link.Request {
	keys := []string{op.key, "redlock:" + slotTags()[slotOf(op.key)] + ":readers:" + op.key}
	var action string
	switch kind {
	case opRelease:
		return readerRequest(buf, keys, n.appendChannel([]string{"release", op.token}, op))
	case opReaders:
		return readerRequest(buf, keys, []string{"list", ""})
	case opExtend, opCheck:
		action = "extend"
	case opRepair:
		action = "repair"
	default:
		action = "acquire"
	}
	args := []string{action, op.token, op.ttl}
	if n.cfg.RestartGuard > 0 {
		keys = append(keys, stateKey)
		args = append(args, n.guardMillis, n.cfg.KeyPrefix)
	}
	if op.arriving {
		keys = append(keys, Queue{Key: op.key}.name())
		args[0] = "arrive"
	}
	r := readerRequest(buf, keys, args)
	r.Replicate = kind != opCheck
	return r
}

func readerRequest(buf, keys, args []string) link.Request {
	buf = append(buf, strconv.Itoa(len(keys)))
	buf = append(buf, keys...)
	return link.Request{Script: readerScript, Args: append(buf, args...)}
}
