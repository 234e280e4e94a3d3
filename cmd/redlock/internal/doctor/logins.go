package doctor

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/redlock"
)

// Users are not replicated, so a replica can refuse the services once it is promoted.
//
// The login goes only to the addresses that the Sentinels or CLUSTER SLOTS name, where a failover would take it too.
// Those of INFO replication are internal on a hosted service, and could belong to a stranger here.

// checkSentinelLogins tries the login of n on the replicas that its Sentinels could promote. One that is down has
// a warning already, and may have announced a wrong address.
func checkSentinelLogins(ctx context.Context, n redlock.Node, sentinels []sentinel) verdict {
	var addresses []string
	for _, s := range sentinels {
		for _, replica := range s.replicas {
			promotable := !hasFlag(replica, "s_down") && replica["slave-priority"] != "0"
			if promotable {
				addresses = append(addresses, addressIn(replica))
			}
		}
	}
	return checkLogins(addresses, func(address string) error {
		replica := redlock.Node{
			Host: address, Username: n.Username, Password: n.Password, ConnectTimeout: n.ConnectTimeout,
			TLS: n.TLS, TLSConfig: n.TLSConfig, ServerName: n.ServerName,
		}
		ping := redis.NewStatusCmd(ctx, "PING")
		send(ctx, replica, ping)
		return ping.Err()
	})
}

// checkClusterLogins tries the login of n, which is the only node of m, on the replicas of its cluster.
func checkClusterLogins(ctx context.Context, m *redlock.Manager, n redlock.Node) verdict {
	result := make(chan verdict, 1)
	var once sync.Once // each master knows all replicas
	_ = m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error {
		if master, ok := client.(*redis.Client); ok {
			once.Do(func() {
				result <- checkLogins(clusterReplicas(ctx, master), func(address string) error {
					return pingMember(ctx, master, address, n)
				})
			})
		}
		return nil
	})
	select {
	case v := <-result:
		return v
	default:
		return verdict{}
	}
}

// clusterReplicas returns the addresses of the replicas in a master's reply to CLUSTER SLOTS.
func clusterReplicas(ctx context.Context, master *redis.Client) (addresses []string) {
	masterHost := hostOf(master.Options().Addr)
	for _, slots := range master.ClusterSlots(ctx).Val() { //nolint:staticcheck // Redis 6 has no CLUSTER SHARDS
		for _, replica := range slots.Nodes[min(1, len(slots.Nodes)):] {
			host, port, _ := net.SplitHostPort(replica.Addr)
			// Both forms mean the host that has replied, and not the one on which doctor runs.
			if host == "" || isLoopback(host) && !isLoopback(masterHost) {
				host = masterHost
			}
			addresses = append(addresses, net.JoinHostPort(host, port))
		}
	}
	return addresses
}

func isLoopback(host string) bool { return net.ParseIP(host).IsLoopback() }

// pingMember connects to another member of a cluster as the library has connected to master. A manager for that
// address would go on to all masters.
func pingMember(ctx context.Context, master *redis.Client, address string, n redlock.Node) error {
	ctx, cancel := context.WithTimeout(ctx, timeout(n))
	defer cancel()
	client := redis.NewClient(&redis.Options{
		Addr:                       address,
		Dialer:                     master.Options().Dialer, // it performs any TLS handshake
		CredentialsProviderContext: master.Options().CredentialsProviderContext,
		Protocol:                   2,
		DialTimeout:                timeout(n),
		DialerRetries:              1,
		MaxRetries:                 -1,
		ContextTimeoutEnabled:      true,
		DisableIdentity:            true,
		MaintNotificationsConfig:   &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	defer func() { _ = client.Close() }()
	return client.Ping(ctx).Err()
}

// checkLogins calls login once for each distinct address. It returns the verdict on the replicas that refuse the
// credentials, or the zero verdict. Any other error says nothing about the login.
func checkLogins(addresses []string, login func(address string) error) verdict {
	const fix = "users are not replicated, so give the node's user the same password and permissions on each replica " +
		`as on its master, and save that (see "Changing a password" in docs/operations.md)`
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	errs := make([]error, len(addresses))
	var probes sync.WaitGroup
	for i, address := range addresses {
		probes.Go(func() { errs[i] = login(address) })
	}
	probes.Wait()
	var refusing []string
	for i, address := range addresses {
		if redis.IsAuthError(errs[i]) {
			refusing = append(refusing, "the replica "+address)
		}
	}
	if len(refusing) == 0 {
		return verdict{}
	}
	const detail = "locking can stop after a failover, because the node's login is refused by "
	return verdict{Warning, detail + strings.Join(refusing, " and "), fix}
}
