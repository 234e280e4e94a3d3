package doctor

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

// A sentinel is what one Sentinel has reported. A field is empty if its command has failed.
type sentinel struct {
	address  string
	master   instance   // from SENTINEL MASTER
	replicas []instance // from SENTINEL REPLICAS
	peers    []instance // from SENTINEL SENTINELS
}

// An instance is a Sentinel's description of a server or of another Sentinel.
type instance = map[string]string

func addressIn(i instance) string { return net.JoinHostPort(i["ip"], i["port"]) }

func hasFlag(i instance, flags ...string) bool {
	return slices.ContainsFunc(strings.Split(i["flags"], ","), func(flag string) bool {
		return slices.Contains(flags, flag)
	})
}

// observeSentinels queries each Sentinel of n. checkSentinels reports one that cannot be reached.
func observeSentinels(ctx context.Context, n redlock.Node) []sentinel {
	sentinels := make([]sentinel, len(n.Sentinels))
	var probes sync.WaitGroup
	for i, address := range n.Sentinels {
		probes.Go(func() { sentinels[i] = observeSentinel(ctx, n, address) })
	}
	probes.Wait()
	return sentinels
}

func observeSentinel(ctx context.Context, n redlock.Node, address string) sentinel {
	master := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", n.Master)
	replicas := redis.NewMapStringStringSliceCmd(ctx, "SENTINEL", "REPLICAS", n.Master)
	peers := redis.NewMapStringStringSliceCmd(ctx, "SENTINEL", "SENTINELS", n.Master)
	send(ctx, sentinelNode(n, address), master, replicas, peers)
	return sentinel{address: address, master: master.Val(), replicas: replicas.Val(), peers: peers.Val()}
}

// checkFailover returns the verdict on the first Sentinel that cannot take part in a failover, or else on the first
// that misses another member, or else the zero verdict. The master must be working.
func checkFailover(sentinels []sentinel) verdict {
	var unable, incomplete verdict
	for _, s := range sentinels {
		unable = cmp.Or(unable, s.failover())
		incomplete = cmp.Or(incomplete, s.unreachable())
	}
	return cmp.Or(unable, incomplete)
}

// failover judges the reply to SENTINEL MASTER. SENTINEL CKQUORUM would miss a wrong auth-pass.
func (s sentinel) failover() verdict {
	const fix = "check that all Sentinels run and can reach the master, and that their auth-pass and any auth-user " +
		"are those of an administrator with all commands and channels (see examples/deploy/sentinel)"
	others, othersErr := strconv.Atoi(s.master["num-other-sentinels"])
	quorum, _ := strconv.Atoi(s.master["quorum"])
	var cause string
	switch {
	case hasFlag(s.master, "disconnected", "s_down", "o_down"):
		cause = "it has the flags " + s.master["flags"] + " for " + addressIn(s.master)
	case othersErr == nil && others+1 < quorum:
		cause = fmt.Sprintf("its quorum is %d Sentinels, but it knows only %d, including itself", quorum, others+1)
	default:
		return verdict{}
	}
	return verdict{Warning, "the Sentinel " + s.address + " cannot fail over: " + cause, fix}
}

// unreachable returns the verdict on the replicas and the other Sentinels that s takes to be down, or the zero verdict.
func (s sentinel) unreachable() verdict {
	const fix = `check that each runs, its announced address, and its password for "default"; ` +
		`if an address is wrong or gone for good, also reset the Sentinels ` +
		`(see "Replacing a host behind Sentinel" in docs/operations.md)`
	var down []string
	for kind, instances := range map[string][]instance{"replica": s.replicas, "Sentinel": s.peers} {
		for _, i := range instances {
			if hasFlag(i, "s_down") { // "disconnected" is normal for a moment
				down = append(down, "the "+kind+" "+addressIn(i))
			}
		}
	}
	if len(down) == 0 {
		return verdict{}
	}
	slices.Sort(down)
	return verdict{Warning, "the Sentinel " + s.address + " cannot reach " + strings.Join(down, " or "), fix}
}

// sentinelNode returns a node whose server is one Sentinel of n, with the login and TLS that the library uses for it.
func sentinelNode(n redlock.Node, address string) redlock.Node {
	sentinel := redlock.Node{
		Host: address, Username: n.SentinelUsername, Password: n.SentinelPassword, ConnectTimeout: n.ConnectTimeout,
	}
	if !n.SentinelTLS {
		return sentinel
	}
	sentinel.TLS = true
	sentinel.TLSConfig = n.TLSConfig
	if _, err := netip.ParseAddrPort(address); err == nil { // a Sentinel with a name has a certificate for that
		sentinel.ServerName = n.ServerName
	}
	return sentinel
}
