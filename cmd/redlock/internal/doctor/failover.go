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

// checkFailover returns the verdict on the first Sentinel of n that cannot take part in a failover, or the zero
// verdict. The master must be working.
func checkFailover(ctx context.Context, n redlock.Node) verdict {
	verdicts := make([]verdict, len(n.Sentinels))
	var probes sync.WaitGroup
	for i, address := range n.Sentinels {
		probes.Go(func() { verdicts[i] = failover(address, sentinelMaster(ctx, n, address)) })
	}
	probes.Wait()
	return cmp.Or(verdicts...)
}

// failover judges a Sentinel's reply to SENTINEL MASTER. SENTINEL CKQUORUM would miss a wrong auth-pass.
func failover(sentinel string, master map[string]string) verdict {
	const fix = "check that all Sentinels run and can reach the master, and that their auth-pass and any auth-user " +
		"are those of an administrator with all commands and channels (see examples/deploy/sentinel)"
	isDown := func(flag string) bool { return flag == "disconnected" || flag == "s_down" || flag == "o_down" }
	others, othersErr := strconv.Atoi(master["num-other-sentinels"])
	quorum, _ := strconv.Atoi(master["quorum"])
	var cause string
	switch {
	case slices.ContainsFunc(strings.Split(master["flags"], ","), isDown):
		cause = "it has the flags " + master["flags"] + " for " + net.JoinHostPort(master["ip"], master["port"])
	case othersErr == nil && others+1 < quorum:
		cause = fmt.Sprintf("its quorum is %d Sentinels, but it knows only %d, including itself", quorum, others+1)
	default:
		return verdict{}
	}
	return verdict{Warning, "the Sentinel " + sentinel + " cannot fail over: " + cause, fix}
}

// sentinelMaster returns the reply of one Sentinel of n to SENTINEL MASTER, which is empty after an error.
// checkSentinels reports a Sentinel that cannot be reached.
func sentinelMaster(ctx context.Context, n redlock.Node, address string) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, 2*timeout(n)) // ForEachMaster connects twice
	defer cancel()
	reply := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", n.Master)
	err := withNode(ctx, redlock.Config{}, sentinelNode(n, address), func(m *redlock.Manager) error {
		return m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error { return client.Process(ctx, reply) })
	})
	if err != nil {
		return nil
	}
	return reply.Val()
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
