package grace

import "time"

// Masters is what a manager knows about the masters of a cluster, each of which has its own grace period. It is not
// safe for concurrent use.
type Masters struct {
	since     time.Time          // when the first slot map was read
	unmet     map[string]string  // a key for each address in that map that has not replied to a check yet
	sampled   bool               // TakeSamples has returned those
	answered  map[string]bool    // the addresses that have replied to a check
	known     map[string]*master // by run_id
	latest    Period             // outlasts the periods of all
	refusedAt time.Time          // when the check was last refused
}

type master struct {
	Identity
	period        Period
	met, admitted bool
}

// NoteSlotMap records a key for the address of each master when the manager first connects. It precedes Meet.
func (m *Masters) NoteSlotMap(keys map[string]string) {
	if m.since.IsZero() {
		m.since, m.unmet, m.answered = time.Now(), keys, make(map[string]bool)
	}
}

// TakeSamples returns once, a second after NoteSlotMap, the keys of the masters that have not been met. They need a
// check, or a later promotion under the same address would pass for an old one. A brief process needs none.
func (m *Masters) TakeSamples() map[string]string {
	if m.sampled || time.Since(m.since) < time.Second {
		return nil
	}
	m.sampled = true
	return m.unmet
}

// sampleTime is how long after NoteSlotMap a reply counts as that of the master in the map, because a sample can fail.
const sampleTime = 5 * time.Second

// retryRefusal is how long a cluster that has refused the check is not sent another.
const retryRefusal = time.Minute

// Refused reports whether the cluster has refused the check within retryRefusal. It then has no grace periods.
func (m *Masters) Refused() bool {
	return !m.refusedAt.IsZero() && time.Since(m.refusedAt) < retryRefusal
}

// NoteRefusal records that the service or the ACL has refused a check.
func (m *Masters) NoteRefusal() { m.refusedAt = time.Now() }

// Meet returns the grace period of the master that has sent info, and reports whether that master is met for the first
// time and may lack keys. asked is the address to which the check was sent, and direct is whether the reply has come
// from there.
//
// The masters of the first slot map may have been promoted long ago. Any other master may lack keys if it has been
// promoted, has started since, or has taken over the address of another. The target of a resharding has them all.
func (m *Masters) Meet(info Info, asked string, direct bool) (period *Period, replaces bool) {
	met, original := m.lookUp(info), direct && m.unmet[asked] != "" && time.Since(m.since) < sampleTime
	tookOver := direct && m.answered[asked]
	if direct {
		delete(m.unmet, asked)
		m.answered[asked] = asked != "" // without an address, a check can go to any master
	}
	if met.met {
		return &met.period, false
	}
	met.met = true
	startedSince, promotedSince := info.whenUptimeReaches(1).After(m.since), met.Promotion != "" && !original
	replaces = startedSince || promotedSince || tookOver
	if !met.admitted {
		met.period.begin(info.whenUptimeReaches(minClusterUptime), replaces)
	}
	if met.period.Active() {
		m.latest.begin(time.Now().Add(minClusterUptime*time.Second), false)
	}
	return &met.period, replaces
}

// Admit ends the period of the master that has sent a reply to INFO.
func (m *Masters) Admit(info Info) {
	admitted := m.lookUp(info)
	admitted.admitted = true
	admitted.period.End()
}

// MayWait reports whether any master may be in its grace period. It saves the search for the master of a key.
func (m *Masters) MayWait() bool { return m.latest.Active() }

func (m *Masters) lookUp(info Info) *master {
	if m.known == nil {
		m.known = make(map[string]*master)
	}
	id := Identity{RunID: info.RunID(), Promotion: info.Promotion()}
	if known := m.known[id.RunID]; known == nil || id.differs(known.Identity) {
		m.known[id.RunID] = &master{Identity: id}
	}
	return m.known[id.RunID]
}
