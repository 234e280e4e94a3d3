//go:build unix

package cli_test

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A cluster that does not identify its masters in a script gets one warning, with the cause. A redirect, a denied key,
// an error that the library retries and a denied INFO, which has its own warning, cause none.
func TestDoctor_ClusterGrace(t *testing.T) {
	b := newBed(t, 0)
	c := servers.StartCluster(t, servers.Installed, servers.ClusterOptions{NoReplicas: true})
	proxies := announceProxies(t, c)
	b.nodes = "redis+cluster://locker:" + password + "@" + proxies[0].Addr
	allow := func(rules ...string) {
		rules = append([]string{"reset", "on", ">" + password, "~*", "&*", "+@all"}, rules...)
		for _, s := range c.Servers {
			require.NoError(t, s.Client.ACLSetUser(t.Context(), "locker", rules...).Err())
		}
	}
	rewrite := func(from, to string) { // of the same length
		for _, p := range proxies {
			p.Handle(func(m proxy.Message) proxy.Action {
				copy(m.Raw, bytes.ReplaceAll(m.Raw, []byte(from), []byte(to)))
				return proxy.Pass
			})
		}
	}

	allow()
	b.doctor(0, counts{"grace period warning": 0, "permissions ok": 1})
	allow("-info")
	b.doctor(0, counts{"grace period warning": 0, "permissions warning": 1})
	allow("resetkeys", "~app:*")
	b.doctor(1, counts{"grace period warning": 0, "permissions failed": 1})

	allow()
	rewrite("redis.pcall('INFO', 'server')", "redis.pcall('SAVE')          ")
	b.doctor(0, counts{"grace period warning": 1, "permissions ok": 1})
	b.requireFix(b.run("redlock doctor", 0), "warning +grace period .*two holders: .*not allowed", `"Hosted services"`)
	rewrite("redis.pcall('INFO', 'server')", "redis.pcall('INFO', 'memory')")
	b.requireFix(b.run("redlock doctor", 0), "warning +grace period .*two holders: the reply has no", `\+eval \+info`)

	const lastLine = `return info .. '\r\nkey:' .. KEYS[1]`
	failWith := func(text string) { rewrite(lastLine, fmt.Sprintf("%-*s", len(lastLine), "return {err='"+text+"'}")) }
	failWith("ERR too many calls")
	b.requireFix(b.run("redlock doctor", 0), "warning +grace period .*two holders: ERR too many", `\+eval \+info`)
	failWith("WRONGPASS expired")
	b.doctor(1, counts{"grace period warning": 0})
}

// announceProxies puts each master of c behind a proxy, and returns when all slot maps name only those.
func announceProxies(t *testing.T, c *servers.Cluster) (proxies []*proxy.Proxy) {
	for _, s := range c.Masters {
		p := proxy.Start(t, s.Addr)
		_, port, _ := net.SplitHostPort(p.Addr)
		require.NoError(t, s.Client.ConfigSet(t.Context(), "cluster-announce-port", port).Err())
		proxies = append(proxies, p)
	}
	for _, s := range c.Masters {
		require.Eventually(t, func() error {
			nodes := s.Client.ClusterNodes(t.Context()).Val()
			if slices.ContainsFunc(proxies, func(p *proxy.Proxy) bool { return !strings.Contains(nodes, p.Addr+"@") }) {
				return fmt.Errorf("%s does not know all proxies:\n%s", s.Addr, nodes)
			}
			return nil
		})
	}
	return proxies
}
