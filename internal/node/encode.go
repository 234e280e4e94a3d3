package node

import (
	"hash/fnv"
	"strconv"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/scripts"
)

var (
	acquireScript = link.NewScript(scripts.Acquire)
	admitScript   = link.NewScript(scripts.Admit)
	batchScript   = link.NewScript(scripts.Batch)
	confirmScript = link.NewScript(scripts.Confirm)
	existsScript  = link.NewScript(scripts.Exists)
	extendScript  = link.NewScript(scripts.Extend)
	lookScript    = link.NewScript(scripts.Look)
	pingScript    = link.NewScript(scripts.Ping)
	queueScript   = link.NewScript(scripts.Queue)
	readerScript  = link.NewScript(scripts.Reader)
	releaseScript = link.NewScript(scripts.Release)
	repairScript  = link.NewScript(scripts.Repair)
	retireScript  = link.NewScript(scripts.Retire)
	setScript     = link.NewScript(scripts.Set)
	statusScript  = link.NewScript(scripts.Status)
	surveyScript  = link.NewScript(scripts.Survey)
	waitersScript = link.NewScript(scripts.Waiters)

	// preloaded leaves out those that no round of an exclusive lock needs, to stay within TCP's initial window.
	preloaded = link.NewScriptSet(
		acquireScript, batchScript, confirmScript, existsScript, extendScript, lookScript, pingScript, queueScript,
		releaseScript, repairScript, retireScript, setScript, surveyScript,
	)
)

const (
	// ReservedPrefix starts the names of the library's own keys.
	ReservedPrefix = "redlock:{"

	// stateKey is the hash with the fencing counters and the restart guard's records.
	stateKey = ReservedPrefix + "fence}"

	// fenceCounters is the number of counters. Keys share them, which bounds the size of the hash.
	fenceCounters = 1024
)

// encode returns the command for an operation. It appends the arguments to buf.
func (n *Node) encode(kind opKind, op *Op, buf []string) link.Request {
	if op.shared || kind == opReaders {
		return n.encodeForReader(kind, op, buf)
	}
	switch kind {
	case opSet:
		return link.Request{Args: append(buf, "SET", op.key, op.token, "NX", "PX", op.ttl, "GET"), Replicate: true}
	case opSetByScript:
		return link.Request{Script: setScript, Args: append(buf, "1", op.key, op.token, op.ttl), Replicate: true}
	case opAcquire, opTakeOver:
		takeOver := "0"
		if kind == opTakeOver {
			takeOver = "1"
		}
		hash, counter := stateKey, "0"
		if op.fence != 0 {
			hash, counter = n.layout.fenceCounter(op.key)
		}
		args := n.guardedArgs(buf, op, hash, takeOver, strconv.FormatUint(op.fence, 10), counter)
		return link.Request{Script: acquireScript, Args: args, Replicate: true}
	case opRepair:
		return link.Request{Script: repairScript, Args: n.guardedArgs(buf, op, stateKey, op.value), Replicate: true}
	case opExtend, opCheck, opPersist:
		return link.Request{Script: extendScript, Args: n.guardedArgs(buf, op, stateKey), Replicate: kind != opCheck}
	case opSetFence:
		hash, counter := n.layout.fenceCounter(op.key)
		args := append(buf, "2", op.key, hash, op.value, strconv.FormatUint(op.fence, 10), counter)
		return link.Request{Script: confirmScript, Args: args, Replicate: true}
	case opRelease:
		if op.value != "" {
			args := append(buf, "1", op.key, op.token, op.value, op.ttl)
			return link.Request{Script: retireScript, Args: args, TooLate: op.TooLate}
		}
		args := n.appendChannel(append(buf, "1", op.key, op.token), op)
		return link.Request{Script: releaseScript, Args: args, TooLate: op.TooLate}
	case opRead:
		rewriteToken := ""
		if n.cfg.Settings.Replicas > 0 {
			rewriteToken = op.token
		}
		return link.Request{Script: lookScript, Args: append(buf, "1", op.key, rewriteToken), Replicate: rewriteToken != ""}
	case opExists:
		if n.cfg.Settings.Client != nil {
			return link.Request{Script: existsScript, Args: append(buf, "1", op.key, "")}
		}
		return link.Request{Args: append(buf, "EXISTS", op.key)}
	case opJoin, opLeave:
		return link.Request{Script: queueScript, Args: n.queueArgs(buf, op.args)}
	case opWaiters:
		return link.Request{Script: waitersScript, Args: n.queueArgs(buf, op.args)}
	case opSurvey:
		return link.Request{Script: surveyScript, Args: op.args.appendKeys(buf)}
	case opStatus:
		return link.Request{Script: statusScript, Args: append(op.args.appendKeys(buf), op.args.args...)}
	default:
		return link.Request{Script: pingScript, Args: n.pingArgs(buf, op)}
	}
}

// keyOf returns the key on which an operation runs, or "" if it needs none. The transport must queue the
// command by the same key, or it would blame one master of a cluster for the failure of another.
func (n *Node) keyOf(op *Op) string {
	if op.key == "" && n.layout.cluster { // some hosted clusters reject a script without a key
		return n.cfg.KeyPrefix + "ping"
	}
	return op.key
}

func (n *Node) pingArgs(buf []string, op *Op) []string {
	if key := n.keyOf(op); key != "" {
		return append(buf, "1", key)
	}
	return append(buf, "0", "") // the argument is for hooks that expect a key
}

// appendChannel appends the arguments that tell a release where to publish.
func (n *Node) appendChannel(buf []string, op *Op) []string {
	if op.Quiet {
		return append(buf, "")
	}
	buf = append(buf, n.layout.channelScope(op.key))
	if n.layout.shardedChannel {
		return append(buf, "SPUBLISH")
	}
	return buf
}

// variant returns the kind of command that performs an operation on the current server.
func (n *Node) variant(kind opKind) opKind {
	if kind == opSet && !n.setWithGet {
		return opSetByScript
	}
	return kind
}

// guardedArgs returns the arguments of a script that creates or prolongs a key: the keys, the
// token and TTL, the script's own arguments, and the restart guard.
func (n *Node) guardedArgs(buf []string, op *Op, hash string, own ...string) []string {
	guarded := n.cfg.RestartGuard > 0 && !op.unguarded
	if guarded || op.fence != 0 {
		buf = append(buf, "2", op.key, hash)
	} else {
		buf = append(buf, "1", op.key)
	}
	buf = append(buf, op.token, op.ttl)
	buf = append(buf, own...)
	if guarded {
		buf = append(buf, n.guardMillis, n.cfg.KeyPrefix)
	}
	return buf
}

// counterField returns the field of stateKey with the counter for key.
func counterField(key string) string {
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(key))
	return strconv.FormatUint(uint64(hash.Sum32()%fenceCounters), 10)
}
