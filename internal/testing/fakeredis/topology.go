package fakeredis

import (
	"net"
	"strconv"
	"strings"

	"github.com/alicebob/miniredis/v2/server"
)

// clusterCommand answers the commands that only a member of a cluster has. It reports whether
// name is one of them.
func (n *Node) clusterCommand(s *session, peer *server.Peer, name string, args []string) bool {
	c := n.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	switch strings.ToUpper(strings.Join(append([]string{name}, args...), " ")) {
	case "ASKING":
		s.asking = true
		peer.WriteOK()
	case "READONLY":
		s.readOnly = true
		peer.WriteOK()
	case "CLUSTER SLOTS":
		writeValue(peer, c.describeSlotsLocked(n))
	case "CLUSTER SHARDS":
		writeValue(peer, c.describeShardsLocked(n))
	default:
		return false
	}
	return true
}

// A slotRange is a run of slots with the same owner.
type slotRange struct {
	first, last int
	owner       *Shard
}

func (c *Cluster) rangesLocked() []slotRange {
	var ranges []slotRange
	for slot, owner := range &c.owners {
		if slot == 0 || owner != c.owners[slot-1] {
			ranges = append(ranges, slotRange{first: slot, owner: owner})
		}
		ranges[len(ranges)-1].last = slot
	}
	return ranges
}

// describeSlotsLocked returns the reply of n to CLUSTER SLOTS, which omits a failed replica.
func (c *Cluster) describeSlotsLocked(n *Node) []any {
	var reply []any
	if !c.hasMemberLocked(n) {
		return reply
	}
	for _, r := range c.rangesLocked() {
		entry := []any{r.first, r.last, r.owner.endpointLocked(r.owner.master)}
		if r.owner.replica != r.owner.failed {
			entry = append(entry, r.owner.endpointLocked(r.owner.replica))
		}
		reply = append(reply, entry)
	}
	return reply
}

// describeShardsLocked returns the reply of n to CLUSTER SHARDS.
func (c *Cluster) describeShardsLocked(n *Node) []any {
	if !c.hasMemberLocked(n) {
		alone := Shard{master: n}
		return []any{[]any{"slots", []any{}, "nodes", []any{alone.describeLocked(n, "master")}}}
	}
	bounds := make(map[*Shard][]any)
	for _, r := range c.rangesLocked() {
		bounds[r.owner] = append(bounds[r.owner], r.first, r.last)
	}
	var reply []any
	for _, s := range c.shards {
		slots, otherRole := bounds[s], "replica"
		if c.omitsSlots && s.replica == s.failed {
			slots, otherRole = nil, "master"
		}
		members := []any{s.describeLocked(s.master, "master"), s.describeLocked(s.replica, otherRole)}
		reply = append(reply, []any{"slots", slots, "nodes", members})
	}
	return reply
}

// endpointLocked returns a member as CLUSTER SLOTS lists it. Its first address serves as its ID.
func (s *Shard) endpointLocked(member *Node) []any {
	host, port := splitAddress(s.addressLocked(member))
	return []any{host, port, member.address}
}

// describeLocked returns a member as CLUSTER SHARDS lists it.
func (s *Shard) describeLocked(member *Node, role string) []any {
	host, port := splitAddress(s.addressLocked(member))
	health := "online"
	if member == s.failed {
		health = "fail"
	}
	return []any{"id", member.address, "port", port, "ip", host, "endpoint", host, "role", role, "health", health}
}

func splitAddress(address string) (host string, port int) {
	host, digits, _ := net.SplitHostPort(address)
	port, _ = strconv.Atoi(digits)
	return host, port
}
