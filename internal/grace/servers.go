package grace

import "time"

// An Identity tells a server from one that may lack its data. It omits master_replid, which a backup or a first replica
// changes, and which is constant on Garnet.
type Identity struct {
	RunID     string
	Role      string // "master" or "replica"
	Promotion string // master_replid2, unless that is zero; a master without replicas forgets it after a while
}

// differs reports whether a field that is known in id has another value than in earlier.
func (id Identity) differs(earlier Identity) bool {
	differs := func(now, before string) bool { return now != "" && now != before }
	return differs(id.RunID, earlier.RunID) || differs(id.Role, earlier.Role) || differs(id.Promotion, earlier.Promotion)
}

// A Description is what a handshake shows of a node's server. Fields that it did not report are zero.
type Description struct {
	Identity
	Mode       string    // "standalone", "sentinel" or "cluster"
	Sharded    bool      // it is one of several standalone servers, among which a client divides the keys
	InfoDenied bool      // by the ACL
	YoungUntil time.Time // when its uptime reaches minUptime
	PromotedAt time.Time // an upper bound, according to its Sentinels
}

// newUntil returns when the server's period ends for a manager that has met no other. Sentinels also report a recent
// time after their own restart, so that counts only if the server itself shows a promotion.
func (d *Description) newUntil() time.Time {
	if settled := d.PromotedAt.Add(afterReplacement); d.Promotion != "" && settled.After(d.YoungUntil) {
		return settled
	}
	return d.YoungUntil
}

// IsReplica reports whether the server is known not to be a master.
func (d *Description) IsReplica() bool { return d.Role != "" && d.Role != "master" }

// IsCluster reports whether the server is part of a Redis Cluster.
func (d *Description) IsCluster() bool { return d.Mode == "cluster" }

// Identifiable reports whether RunID names the server of every key, so that another one means a restart or a failover.
func (d *Description) Identifiable() bool { return d.RunID != "" && !d.IsCluster() && !d.Sharded }

// HasPeriod reports whether the server, or each master of its cluster, has a grace period when it is new.
func (d *Description) HasPeriod() bool { return d.Identifiable() || d.IsCluster() }

// IsReplacedBy reports whether a later check has shown another server.
func (d *Description) IsReplacedBy(now Identity) bool {
	if !d.Identifiable() {
		now.Promotion = ""
	}
	return now.differs(d.Identity)
}

// Servers is what a node knows about its successive servers. The zero value has met none. It is not safe for
// concurrent use.
type Servers struct {
	Period Period // of the current one

	last *Identity
}

// A Meeting compares an accepted server with the one before it. It is zero for the first.
type Meeting struct {
	Other       bool // it has another identity
	MayLackKeys bool // so the holders must check their locks
}

// Meet records an accepted server, and begins its grace period if it is new. Only a new server begins a period, because
// some servers always report an uptime of 0.
func (s *Servers) Meet(d *Description) Meeting {
	first := s.last == nil
	other := !first && d.differs(*s.last)
	if d.Identifiable() && s.IsNew(d) {
		s.Period.begin(d.newUntil(), other)
	}
	if first || d.RunID != "" { // a refused INFO must not make the same server look new afterwards
		s.last = new(d.Identity)
	}
	// Without INFO, each session may have another server. The locks are checked, but nothing waits, because each
	// stall would then fail calls.
	hidden := !first && d.InfoDenied && !d.IsCluster()
	return Meeting{Other: other, MayLackKeys: other && d.Identifiable() || hidden}
}

// IsNew reports whether d is the first server, or can be identified as another than the last.
func (s *Servers) IsNew(d *Description) bool {
	return s.last == nil || d.Identifiable() && d.differs(*s.last)
}

// NoteDemotion records that the last server is a replica now, if d says so. It is then another when it is promoted.
func (s *Servers) NoteDemotion(d *Description) {
	if s.last != nil && d.IsReplica() && d.RunID == s.last.RunID {
		s.last.Role = d.Role
	}
}
