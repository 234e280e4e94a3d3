package servers

import (
	"fmt"
	"slices"
	"testing"
)

// All servers share one loopback address, so a partition cannot tell them apart by that. Instead, each
// host logs in to the others as a user of its own, and loses its connections when that user is deleted.

const hosts = 3

func hostUser(host int) string { return fmt.Sprint("host", host) }

// replicas returns the number of replicas of each master.
func (s *Sentinels) replicas() int {
	if s.options.Hosts {
		return hosts - 1
	}
	return max(s.options.Replicas, 1)
}

// onHost adds the users of all hosts, and sets each of the given settings to this host's.
func (o Options) onHost(host int, logins ...string) Options {
	o.Users = slices.Clone(o.Users)
	for other := range hosts {
		o.Users = append(o.Users, fmt.Sprintf("%s on >%s ~* &* +@all", hostUser(other), adminPassword))
	}
	o.Config = slices.Clone(o.Config)
	for _, setting := range logins {
		o.Config = append(o.Config, setting+" "+hostUser(host))
	}
	return o
}

// Block keeps the servers and the Sentinel of one host from using those of another, for good. Other clients are
// not affected. It needs SentinelOptions.Hosts.
func (s *Sentinels) Block(t testing.TB, from, to int) {
	t.Helper()
	targets := []*Server{s.Servers[to]}
	for _, group := range s.Groups {
		targets = append(targets, group.Servers[to])
	}
	for _, target := range targets {
		if deleted, err := target.Client.ACLDelUser(t.Context(), hostUser(from)).Result(); deleted != 1 {
			t.Fatalf("ACL DELUSER on %s = %d, %v; want 1", target.Addr, deleted, err)
		}
	}
}
