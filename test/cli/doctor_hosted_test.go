//go:build unix

package cli_test

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// If the only node is the plain address of a master with a replica, doctor warns unless the guard or replicas is set.
func TestDoctor_HostedPrimary(t *testing.T) {
	t.Parallel()
	for _, durable := range []bool{false, true} {
		t.Run(fmt.Sprint("durable=", durable), func(t *testing.T) {
			b := newBed(t, 2)
			others := " " + b.nodes
			options := promptReplicas
			options.Durable = durable
			primary := b.addYoung(options)
			b.nodes = primary.URI()
			b.doctor(0, counts{"replicas warning": 0})

			primary.StartReplica(t, primary.Port, options)
			b.requireFix(b.run("redlock doctor", 0, "second holder"), "warning +replicas", `"One hosted primary"`)
			b.doctor(0, counts{"replicas warning": 0}, "--nodes '"+b.nodes+others+"'")

			b.writeGuarded()
			b.admit()
			b.doctor(0, counts{"replicas warning": 0, "persistence ok": 1}, "--config guard.yaml")

			b.nodes += "?replicas=1"
			b.requireFix(b.run("redlock doctor", 0), "no spare", "do not set replicas")
			primary.StartReplica(t, primary.Port, options)
			b.doctor(0, counts{"replicas warning": 0})
		})
	}
}

// If the only node's master has two replicas more than the node requires, doctor names a value that ends the warning.
func TestDoctor_SpareReplicas(t *testing.T) {
	b := newBed(t, 2)
	others := " " + b.nodes
	primary := b.addYoung(promptReplicas)
	for range 2 {
		primary.StartReplica(t, primary.Port, promptReplicas)
	}
	b.nodes = primary.URI()
	b.requireFix(b.run("redlock doctor", 0), "warning +replicas", `replicas=1.*\+wait.*restart_guard`)
	b.writeGuarded()
	b.admit()
	b.requireFix(b.run("redlock doctor --config guard.yaml", 0), "warning +replicas",
		`replicas=1.*\+wait.*hosted service, you can accept the risk`)
	b.nodes += "?replicas=1"
	b.writeGuarded()
	b.doctor(0, counts{"replicas warning": 0}, "--config guard.yaml")

	primary.StartReplica(t, primary.Port, promptReplicas)
	b.requireFix(b.run("redlock doctor", 0), "warning +replicas", `replicas=2.*\+wait.*"Sentinel and failover"[^;]*\n`)
	b.doctor(0, counts{"replicas warning": 0}, "--nodes '"+b.nodes+others+"'")
	b.nodes = primary.URI() + "?replicas=2"
	b.doctor(0, counts{"replicas warning": 0})
}

// Behind Sentinel, a node without replicas gets one warning, whose fix allows for more than two replicas.
func TestDoctor_SpareSentinelReplicas(t *testing.T) {
	b := newBed(t, 0)
	s := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{Master: promptReplicas, Replicas: 3})
	uri := "redis://" + strings.Join(s.Addrs(), ",") + "?master=leader"
	b.nodes = uri
	b.doctor(0, counts{"sentinels warning": 1, "replicas warning": 0})
	b.requireFix(b.run("redlock doctor", 0), "warning +sentinels", "replicas=1.*all but one")
	b.nodes = uri + "&replicas=1"
	b.requireFix(b.run("redlock doctor", 0), "warning +replicas", `replicas=2.*\+wait`)
	b.nodes = uri + "&replicas=2"
	b.doctor(0, counts{"sentinels warning": 0, "replicas warning": 0})
}

// The fixes for eviction and persistence can be followed without CONFIG.
func TestDoctor_ConfigDenied(t *testing.T) {
	b := newBed(t, 0)
	hosted := []string{`rename-command CONFIG ""`, "maxmemory 100mb", "maxmemory-policy volatile-lru"}
	for _, durable := range []bool{false, true} {
		b.nodes = b.addYoung(servers.Options{Durable: durable, Config: hosted}).URI()
		out := b.run("redlock doctor", 1)
		b.requireFix(out, "eviction", "any tool that writes the configuration; on a hosted service.*provider's settings")
		b.requireFix(out, "persistence", `on a hosted service.*restart_guard.*"One hosted primary"`)
	}

	b.nodes = servers.StartCluster(t, servers.Installed, servers.ClusterOptions{NoReplicas: true}).URI()
	b.requireFix(b.run("redlock doctor", 0), "persistence",
		`on a hosted service.*synchronous durable writes.*provider's settings.*"Hosted services"`)
}

// If INFO does not count the replicas, doctor fails only if a lock does.
func TestDoctor_UnreportedReplicas(t *testing.T) {
	b := newBed(t, 0)
	primary := b.addYoung(promptReplicas)
	replica := primary.StartReplica(t, primary.Port, promptReplicas)
	b.nodes = withoutInfoField(t, primary, "connected_slaves") + "?replicas=1"
	b.doctor(0, counts{"role ok": 1, "replicas warning": 0, "permissions ok": 1, "quorum ok": 1})

	replica.Kill(t)
	b.requireFix(b.run("redlock doctor", 1), "failed", "restore the replicas")
}

// If INFO lacks a field that the guard needs, doctor does not only advise permissions.
func TestDoctor_GuardUnsupported(t *testing.T) {
	b := newBed(t, 0)
	for _, field := range []string{"master_replid2", "run_id"} {
		b.nodes = withoutInfoField(t, b.addYoung(servers.Options{}), field)
		b.doctor(0, counts{"permissions ok": 1})
		b.writeGuarded()
		out := b.run("redlock doctor --config guard.yaml", 1, "does not support restart_guard")
		b.requireFix(out, "failed +permissions", "the server may not support restart_guard")
	}
}

// requireFix requires that doctor's output has a finding with a fix. Both are regular expressions.
func (b *bed) requireFix(out, finding, fix string) {
	b.Helper()
	if !regexp.MustCompile(finding + ` .*\n +fix: .*` + fix).MatchString(out) {
		b.Fatalf("no finding %q has the fix %q:\n%s", finding, fix, out)
	}
}

// withoutInfoField returns a URI of s at which neither a client nor a script finds a field of INFO. A proxy changes the
// field's name in the replies, and in the source of the scripts.
func withoutInfoField(t *testing.T, s *servers.Server, field string) string {
	name := []byte(field + ":")
	p := proxy.Start(t, s.Addr)
	p.Handle(func(m proxy.Message) proxy.Action {
		copy(m.Raw, bytes.ReplaceAll(m.Raw, name, bytes.ToUpper(name)))
		return proxy.Pass
	})
	return "redis://" + p.Addr
}
