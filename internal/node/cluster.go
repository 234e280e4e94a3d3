package node

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// In Redis Cluster, everything that a script touches must be in one hash slot. Lock keys keep their
// names, so the channel and the fencing counter get a hash tag that puts them into the key's slot.

const slots = 16384

// slotOf returns the hash slot of a key, as defined by the Redis Cluster specification.
func slotOf(key string) int {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
		key = tag
	}
	var crc uint16 // CRC-16/XMODEM
	for i := range len(key) {
		crc ^= uint16(key[i]) << 8
		for range 8 {
			crc = crc<<1 ^ crc>>15*0x1021
		}
	}
	return int(crc % slots)
}

// slotTags holds, for each slot, the smallest decimal number that hashes to it, in braces.
var slotTags = sync.OnceValue(func() []string {
	tags := make([]string, slots)
	for n, missing := 0, slots; missing > 0; n++ {
		number := strconv.Itoa(n)
		if slot := slotOf(number); tags[slot] == "" {
			tags[slot] = "{" + number + "}"
			missing--
		}
	}
	return tags
})

// neighbor returns another key in the slot of key. It has the key prefix if that allows, because the probes of
// a failed shard may use it, and the ACL may require that.
func (n *Node) neighbor(key string) string {
	name := slotTags()[slotOf(key)] + "check"
	if prefixed := n.cfg.KeyPrefix + name; slotOf(prefixed) == slotOf(key) {
		return prefixed
	}
	return name
}

// A layout names what belongs to a lock's key on one kind of server.
type layout struct {
	db             string
	cluster        bool
	shardedChannel bool
}

// channelScope returns the part of a release channel's name that precedes the key.
func (l layout) channelScope(key string) string {
	if l.cluster {
		return slotTags()[slotOf(key)]
	}
	return l.db
}

// channel returns the channel on which release.lua announces the releases of key. The script
// sees the key with the prefix that a client's hook may have added.
func (l layout) channel(hookPrefix, key string) string {
	return "redlock:released:" + l.channelScope(key) + ":" + hookPrefix + key
}

// fenceCounter returns the hash and the field of the fencing counter for key.
func (l layout) fenceCounter(key string) (hash, field string) {
	if l.cluster {
		return "redlock:" + slotTags()[slotOf(key)] + ":fence", "0"
	}
	return stateKey, counterField(key)
}

// A command that a cluster has refused without executing it is retried. While its slot migrates, that
// lasts about 1.5s, so that its caller learns the cause before it times out. Otherwise it lasts about
// 250ms, in which the transport looks for another master.
const (
	maxMigrationRetries = 35
	maxRerouteRetries   = 10
	maxRetryBackoff     = 50 * time.Millisecond
)

// isMigrating reports whether a cluster has refused a command because its slot is moving.
func isMigrating(r *link.Reply) bool {
	return r.HasCode("TRYAGAIN", "MOVED", "ASK") || r.IsNonLocal()
}

// isMisrouted reports whether a member has refused a command because it serves no writes.
func isMisrouted(r *link.Reply) bool { return r.HasCode("CLUSTERDOWN", "READONLY", "MASTERDOWN") }

// retryLaterLocked sends c again after a backoff, or then fails it with cause.
func (c *command) retryLaterLocked(cause error) {
	n := c.node
	backoff := min(time.Millisecond<<min(c.retries, 8), maxRetryBackoff)
	c.retries++
	time.AfterFunc(backoff, func() {
		n.mu.Lock()
		defer n.mu.UnlockAndRun()
		if c.retries > maxMigrationRetries || n.tracker.overtaken((*Call)(c)) {
			c.Done(&link.Result{Err: cause})
			return
		}
		n.transmitLocked(c, link.Background)
	})
}
