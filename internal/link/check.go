package link

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// One check tells whether a node still has its server. This file has the rules that judge the replies to it, and does
// no I/O. The transports decide when to send it, and end their session if it fails.

// The commands that identify a server.
var (
	InfoServerCommand      = []string{"INFO", "server"}
	InfoReplicationCommand = []string{"INFO", "replication"}
)

// CheckCommands returns the commands of the check. HELLO replaces an INFO replication that shows no promotion.
func (s *Server) CheckCommands() [][]string {
	roleCommand := InfoReplicationCommand
	if s.hello != nil && s.Replication.infoField("master_replid2") == "" {
		roleCommand = s.hello
	}
	if s.Identifiable() {
		return [][]string{InfoServerCommand, roleCommand}
	}
	return [][]string{roleCommand}
}

// An Identity tells a server from one that may lack its data. It omits master_replid, which a backup or a first replica
// changes, and which is constant on Garnet.
type Identity struct {
	RunID     string
	Role      string // "master" or "replica"
	Promotion string // master_replid2, unless that is zero; a master without replicas forgets it after a while
}

func runID(r *Reply) string { return r.infoField("run_id") }

// HasRunID reports whether r is a reply to INFO that names a server.
func (r *Reply) HasRunID() bool { return runID(r) != "" }

func promotion(r *Reply) string { return strings.TrimLeft(r.infoField("master_replid2"), "0") }

// IsFromPromoted reports whether r is the reply to INFO of a server that has been promoted.
func (r *Reply) IsFromPromoted() bool { return promotion(r) != "" }

// role returns the role in a reply to HELLO or INFO, or "".
func role(r *Reply) string {
	role := cmp.Or(string(r.Field("role").Text), r.infoField("role"))
	if role == "slave" {
		return "replica"
	}
	return role
}

// IsFromReplica reports whether r is a replica's reply to HELLO or INFO.
func (r *Reply) IsFromReplica() bool { return role(r) == "replica" }

// Differs reports whether a field that is known in id has another value than in earlier.
func (id Identity) Differs(earlier Identity) bool {
	differs := func(now, before string) bool { return now != "" && now != before }
	return differs(id.RunID, earlier.RunID) || differs(id.Role, earlier.Role) || differs(id.Promotion, earlier.Promotion)
}

// NoteDemotion records that the server is a replica now, if s says so. It is then another server when it is promoted.
func (id *Identity) NoteDemotion(s *Server) {
	if s.IsReplica() && s.RunID == id.RunID {
		id.Role = s.Role
	}
}

// Identifiable reports whether RunID names the server of every key, so that another one means a restart or a failover.
func (s *Server) Identifiable() bool { return s.RunID != "" && !s.IsCluster() && !s.Sharded }

// CheckUnchanged returns an error if a reply to HELLO or INFO shows another server.
func (s *Server) CheckUnchanged(r *Reply) error {
	now := Identity{RunID: runID(r), Role: role(r)}
	if s.Identifiable() {
		now.Promotion = promotion(r)
	}
	switch {
	case !now.Differs(s.Identity):
		return nil
	case now.Role != "" && now.Role != s.Role:
		return fmt.Errorf("the server is now a %s", now.Role)
	}
	return ErrServerChanged
}

// A server is young while its uptime_in_seconds is below minUptime. That field counts the changes of the second on the
// server's clock, so it reaches 3 between two and three seconds after the start. A restarted master of a cluster
// refuses all keys for 2s, in which no holder can check its locks.
const (
	minUptime        = 3
	minClusterUptime = minUptime + 2
)

// whenUptimeReaches returns when the server that has sent info has the given uptime, or zero if that is unknown.
func whenUptimeReaches(seconds int, info *Reply) time.Time {
	uptime, err := strconv.ParseUint(info.infoField("uptime_in_seconds"), 10, 31)
	if err != nil {
		return time.Time{}
	}
	micros, _ := strconv.ParseInt(info.infoField("server_time_usec"), 10, 64) // 0 before Redis 6.2
	intoSecond := time.Duration(max(micros, 0)%1e6) * time.Microsecond
	return time.Now().Add(time.Duration(seconds-int(uptime))*time.Second - intoSecond)
}

// ErrCutOff is why the Yes of a master does not count while it may be cut off; see [Server.IsCutOff].
var ErrCutOff = errors.New("none of the master's replicas replies, so it may be cut off, and Sentinel may replace it " +
	"(start a replica; if they are gone for good, call Admit or restart the process)")

// silentLag is the lag in seconds from which a replica counts as silent. A healthy one has 0 or 1.
const silentLag = 3

// A tool that only reads the stream has the offset 0. Dragonfly reports none, and its lag is not a time.
var replicaLag = regexp.MustCompile(`\nslave\d+:[^\r]*state=online,offset=[1-9]\d*,lag=(\d+)`)

// IsCutOff reports whether Sentinel may replace the master because it is cut off, given a reply to the check and
// whether it was so far. That begins when two or more replicas are all silent, and ends when one replies. It does not
// end when the master drops them, which it does after a minute.
func (s *Server) IsCutOff(r *Reply, was bool) bool {
	if !s.MayBeCutOff {
		return false
	}
	replicas := replicaLag.FindAllSubmatch(r.Text, -1)
	for _, match := range replicas {
		if lag, _ := strconv.Atoi(string(match[1])); lag < silentLag {
			return false
		}
	}
	return was || len(replicas) >= 2
}

// CheckInterval returns the longest time between two checks of a server that is in use.
func (s *Server) CheckInterval() time.Duration {
	if s.MayBeCutOff {
		return time.Second
	}
	return 5 * time.Second
}
