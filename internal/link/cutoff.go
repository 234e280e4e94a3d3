package link

import (
	"errors"
	"regexp"
	"strconv"
	"time"
)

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
