package fakeredis

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// MasterName is the name of the master that a [Sentinel] monitors.
const MasterName = "leader"

// A Sentinel reports the master and the epoch that the test sets. It uses the OnCommand of its node.
type Sentinel struct {
	*Node

	mu         sync.Mutex // guards the fields below
	master     string
	epoch      int
	hidesEpoch bool
	since      time.Time // the start of role-reported-time
	leads      bool      // a failover
}

// StartSentinel starts a Sentinel that reports the master at the given address. It is closed when t ends.
func (nt *Net) StartSentinel(t testing.TB, address, master string) *Sentinel {
	t.Helper()
	s := &Sentinel{Node: nt.Start(t, address), master: master, since: time.Now()}
	s.SetMode("sentinel")
	s.OnCommand(s.Reply)
	return s
}

// SetMaster changes the report, and does not announce that. Without an address, s does not know the master.
func (s *Sentinel) SetMaster(address string, epoch int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if address != s.master {
		s.since = time.Now()
	}
	s.master = address
	s.epoch = epoch
}

// LeadFailover reports a failover in progress, with the given master. That is the old one until a replica has been
// promoted. As in Sentinel, role-reported-time remains that of the old master.
func (s *Sentinel) LeadFailover(address string, epoch int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.master = address
	s.epoch = epoch
	s.leads = true
}

// Reset restarts role-reported-time and ends a failover in progress, as SENTINEL RESET or a restart does.
func (s *Sentinel) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now()
	s.leads = false
}

// SwitchMaster reports another master in the next epoch, and announces it.
func (s *Sentinel) SwitchMaster(address string) {
	s.mu.Lock()
	message := strings.ReplaceAll(MasterName+" "+s.master+" "+address, ":", " ")
	s.master = address
	s.epoch++
	s.since = time.Now()
	s.mu.Unlock()
	s.Do("PUBLISH", "+switch-master", message)
}

// HideEpoch denies SENTINEL MASTER, as an ACL may.
func (s *Sentinel) HideEpoch() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hidesEpoch = true
}

// Reply is the function that s has given to OnCommand.
func (s *Sentinel) Reply(c Command) (a Action) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case c.Name != "SENTINEL":
	case strings.EqualFold(c.Args[0], "SENTINELS"):
		a.Reply = array()
	case s.master == "" && strings.EqualFold(c.Args[0], "MASTER"):
		a.Reply = "-ERR No such master with that name\r\n"
	case s.master == "":
		a.Reply = "*-1\r\n"
	case !strings.EqualFold(c.Args[0], "MASTER"):
		a.Reply = array(strings.Split(s.master, ":")...)
	case s.hidesEpoch:
		a.Reply = "-NOPERM no permissions\r\n"
	default:
		flags := "master"
		if s.leads {
			flags += ",failover_in_progress"
		}
		a.Reply = array("name", MasterName, "flags", flags,
			"role-reported-time", fmt.Sprint(time.Since(s.since).Milliseconds()), "config-epoch", fmt.Sprint(s.epoch))
	}
	return a
}

// array returns a reply of strings.
func array(words ...string) string {
	reply := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		reply += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	return reply
}
