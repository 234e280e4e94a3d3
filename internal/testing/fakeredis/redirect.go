package fakeredis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const slots = 16384

// slotOf returns the hash slot of key. It follows the Redis Cluster specification and shares
// no code with the library, which it checks.
func slotOf(key string) int {
	if open := strings.IndexByte(key, '{'); open >= 0 {
		if length := strings.IndexByte(key[open+1:], '}'); length > 0 {
			key = key[open+1:][:length]
		}
	}
	const polynomial = 0x1021 // of CRC-16/XMODEM
	var crc uint16
	for _, b := range []byte(key) {
		crc ^= uint16(b) << 8
		for range 8 {
			carry := crc&0x8000 != 0
			crc <<= 1
			if carry {
				crc ^= polynomial
			}
		}
	}
	return int(crc) % slots
}

var (
	// reads are the commands with a key that a replica serves after READONLY.
	reads = []string{"GET", "GETRANGE", "STRLEN", "EXISTS", "PTTL", "TYPE"}

	// shardedPubSub are the commands whose channel has a slot.
	shardedPubSub = []string{"SSUBSCRIBE", "SPUBLISH"}
)

// keysOf returns the keys by which a cluster routes a command.
func keysOf(name string, args []string) []string {
	switch {
	case len(args) == 0:
		return nil
	case name == "EVAL" || name == "EVALSHA":
		if len(args) < 2 {
			return nil
		}
		count, _ := strconv.Atoi(args[1])
		return args[2:][:min(max(count, 0), len(args)-2)]
	case slices.Contains(reads, name), slices.Contains(writes, name), slices.Contains(shardedPubSub, name):
		return args[:1]
	}
	return nil
}

// redirect returns the error with which a member of a cluster refuses a command that is not
// for its slots, or nothing.
func (n *Node) redirect(s *session, name string, args []string) string {
	asking := s.asking
	s.asking = false
	keys := keysOf(name, args)
	if len(keys) == 0 {
		return ""
	}
	slot := slotOf(keys[0])
	missing := 0
	for _, key := range keys {
		if slotOf(key) != slot {
			return "CROSSSLOT Keys in request don't hash to the same slot"
		}
		if !slices.Contains(shardedPubSub, name) && !n.store.Exists(key) {
			missing++
		}
	}

	c := n.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	owner, target := c.owners[slot], c.targets[slot]
	exporting := target != nil && n == owner.master
	importing := target != nil && n == target.master && asking
	switch {
	case !c.hasMemberLocked(n):
		return "CLUSTERDOWN Hash slot not served"
	case c.isDownLocked():
		return "CLUSTERDOWN The cluster is down"
	case exporting && missing == len(keys):
		return fmt.Sprintf("ASK %d %s", slot, target.addressLocked(target.master))
	case (exporting || importing) && missing > 0 && len(keys) > 1:
		return "TRYAGAIN Multiple keys request during rehashing of slot"
	case n == owner.master, importing:
		return ""
	case n == owner.replica && s.readOnly && slices.Contains(reads, name):
		return ""
	}
	return fmt.Sprintf("MOVED %d %s", slot, owner.addressLocked(owner.master))
}

func (c *Cluster) hasMemberLocked(n *Node) bool {
	return slices.ContainsFunc(c.shards, func(s *Shard) bool { return n == s.master || n == s.replica })
}

func (c *Cluster) isDownLocked() bool {
	return slices.ContainsFunc(c.shards, func(s *Shard) bool { return s.failed == s.master })
}
