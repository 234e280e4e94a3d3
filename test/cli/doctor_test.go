//go:build unix

package cli_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// counts maps a check and a status, such as "role ok", to the number of such findings.
type counts map[string]int

// doctor runs redlock doctor; see [bed.requireFindings].
func (b *bed) doctor(status int, want counts, flags ...string) {
	b.Helper()
	b.requireFindings(b.run("redlock doctor --json "+strings.Join(flags, " "), status), want)
}

// requireFindings requires that a JSON report has the findings, and a fix for each problem.
func (b *bed) requireFindings(out string, want counts) {
	b.Helper()
	var report struct {
		Findings []struct{ Check, Status, Fix string }
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		b.Fatalf("%v:\n%s", err, out)
	}
	got := make(counts)
	for _, f := range report.Findings {
		got[f.Check+" "+f.Status]++
		if f.Status != "ok" && f.Fix == "" {
			b.Fatalf("no fix for %+v", f)
		}
	}
	for finding, n := range want {
		if got[finding] != n {
			b.Fatalf("%d findings %q, want %d:\n%s", got[finding], finding, n, out)
		}
	}
}

// A well configured server passes, over TLS and over a socket.
func TestDoctor_Healthy(t *testing.T) {
	b := newBed(t, 0)
	ca := servers.NewCA(t)
	s := b.addYoung(servers.Options{Durable: true, Socket: true, TLS: &servers.TLS{CA: ca, Cert: ca.Server(t)}})
	for _, b.nodes = range []string{s.URI() + "?ssl_ca_certs=" + ca.File(t), s.Socket} {
		b.doctor(0, counts{"independence ok": 1, "eviction ok": 1, "persistence ok": 1, "permissions ok": 1, "quorum ok": 1})
	}
}

// Dead, evicting, volatile and replicating servers are all reported in one run.
func TestDoctor_Faults(t *testing.T) {
	b := newBed(t, 3)
	b.servers[0].Kill(t)
	b.addYoung(servers.Options{Config: []string{"maxmemory 100mb", "maxmemory-policy volatile-lru"}})
	b.addYoung(servers.Options{Config: []string{fmt.Sprint("replicaof 127.0.0.1 ", b.servers[1].Port)}})
	b.doctor(1, counts{
		"reachability failed": 1, "eviction failed": 1, "role failed": 1, "persistence warning": 4, "quorum ok": 1,
	})
	b.run("redlock doctor", 1, "fix: set maxmemory-policy noeviction", "failed: 3")
	b.run("redlock doctor", 1, "fix: first run CONFIG SET appendonly yes and wait", "then set appendfsync always")
}

// A server's expired certificate is an outage, which only the server's operator can end.
func TestDoctor_ExpiredCertificate(t *testing.T) {
	b := newBed(t, 0)
	ca := servers.NewCA(t)
	b.addYoung(servers.Options{TLS: &servers.TLS{CA: ca, Cert: ca.Expired(t)}})
	b.nodes += "?ssl_ca_certs=" + ca.File(t)
	b.run("redlock doctor", 1, "certificate has expired", "fix: renew the server's certificate")
	b.run("redlock run job -- true", 69, "certificate has expired")
}

// Two addresses of one server are not independent.
func TestDoctor_Duplicate(t *testing.T) {
	b := newBed(t, 0)
	s := b.addYoung(servers.Options{Socket: true})
	b.nodes += " " + s.Socket
	b.doctor(1, counts{"independence failed": 2})
}

// For an address that leads to several masters, the fix is to list them, and not to grant permissions.
func TestDoctor_LoadBalancer(t *testing.T) {
	b := newBed(t, 0)
	masters := servers.StartN(t, servers.Installed, 2, servers.Options{Young: true})
	// The wait for the second connection follows the round trip, so a distant address outlasts a pause of the machine.
	balancer := proxy.StartRelay(t, masters[0].Addr, 100*time.Millisecond)
	balancer.LeadTo(masters[0].Addr, masters[1].Addr)
	b.nodes = "redis://" + balancer.Addr + "?dial_timeout=30s"
	out := b.run("redlock doctor", 1,
		"is a load balancer or a host name with several masters", "fix: list each master as a node of its own")
	require.Equal(t, "an ACL is advised in "+out, strings.Contains(out, "ACL"), false)
}

// What a user may not see is unknown, and only what prevents locking is a failure.
func TestDoctor_Permissions(t *testing.T) {
	b := newBed(t, 0)
	s := b.addYoung(servers.Options{Durable: true})
	b.nodes = "redis://locker:" + password + "@" + s.Addr
	b.doctor(1, counts{"reachability failed": 1})
	cases := []struct {
		denied string
		status int
		want   counts
	}{
		{"-config", 0, counts{"persistence unknown": 1, "eviction ok": 1, "permissions ok": 1}},
		{"-info", 0, counts{"eviction unknown": 1, "independence unknown": 1, "permissions warning": 1}},
		{"-subscribe", 0, counts{"permissions warning": 1}},
		{"-zadd", 0, counts{"permissions warning": 1}},
		{"-zcount", 0, counts{"permissions warning": 1}},
		{"-zrank", 0, counts{"permissions warning": 1}},
		{"-zrem", 0, counts{"permissions warning": 1}},
		{"-hset", 0, counts{"permissions warning": 1}},
		{"-set", 1, counts{"permissions failed": 1}},
	}
	// They run at the same time, because doctor waits two seconds for a queue that does not work.
	var doctors []*process
	for _, c := range cases {
		user := "locker" + c.denied
		require.NoError(t, s.Client.ACLSetUser(t.Context(), user, "on", ">"+password, "~*", "&*", "+@all", c.denied).Err())
		b.nodes = "redis://" + user + ":" + password + "@" + s.Addr
		doctors = append(doctors, b.start("redlock doctor --json"))
	}
	for i, c := range cases {
		b.requireFindings(doctors[i].wait(c.status), c.want)
	}
}

// A command that rename-command has disabled is named as such. If locks need it, doctor always fails.
func TestDoctor_RenamedCommand(t *testing.T) {
	b := newBed(t, 0)
	cases := []struct {
		command, verdict string
		status, runs     int
	}{
		{"PEXPIRE", "failed", 1, 20}, // an extension needs it only if time has passed
		{"DEL", "failed", 1, 1},
		{"SET", "failed", 1, 1},
		{"HSET", "warning", 0, 1},
		{"SUBSCRIBE", "warning", 0, 1},
		{"EVAL", "warning", 0, 1},
	}
	for _, c := range cases { // all at once, so that their grace periods overlap
		b.addYoung(servers.Options{Config: []string{"rename-command " + c.command + ` ""`}})
	}
	for i, c := range cases {
		b.nodes = b.servers[i].URI()
		for range c.runs {
			b.run("redlock doctor", c.status, fmt.Sprintf("%-7s  permissions", c.verdict), "fix: remove any rename-command")
		}
	}
}

// With an ACL that lacks the queue, doctor names a grant that is sufficient for the queue and for readers.
func TestDoctor_QueueGrant(t *testing.T) {
	b := newBed(t, 0)
	s := b.addYoung(servers.Options{})
	b.nodes = "redis://locker:" + password + "@" + s.Addr
	grant := func(rules string) {
		require.NoError(t, s.Client.ACLSetUser(t.Context(), "locker", strings.Fields(rules)...).Err())
	}
	grant("on >" + password + " resetchannels &redlock:released:* ~redlock-doctor:* +@all -@sortedset")
	_, rules, _ := strings.Cut(b.run("redlock doctor", 0, "not served in order", "shared locks fail"), "fix: grant ")
	rules, _, _ = strings.Cut(rules, "\n")
	grant(rules)
	b.doctor(0, counts{"permissions ok": 1})
	grant("resetchannels &redlock:released:*")
	b.run("redlock doctor", 0, "not served in order", "&redlock:turn:*")
}

// Under a restart guard, a node without EVAL fails although the others form a quorum, and a quarantine is a warning.
func TestDoctor_Guard(t *testing.T) {
	b := newBed(t, 3)
	b.writeGuarded()
	b.doctor(1, counts{"permissions ok": 3, "quarantine warning": 3, "quorum failed": 1}, "--config guard.yaml")

	b.admit()
	b.doctor(0, counts{"permissions ok": 3, "quarantine warning": 0, "quorum ok": 1}, "--config guard.yaml")

	b.servers[2].Client.ACLSetUser(t.Context(), "default", "-eval")
	b.doctor(1, counts{"permissions ok": 2, "permissions failed": 1, "quorum ok": 1}, "--config guard.yaml")
	b.run("redlock doctor --config guard.yaml", 1, "fix: grant +eval")
	b.doctor(0, counts{"permissions ok": 2, "permissions warning": 1})
}

// Doctor logs in and selects the database as the library does.
func TestDoctor_Login(t *testing.T) {
	b := newBed(t, 0)
	s := b.addYoung(servers.Options{})
	healthy := counts{"reachability ok": 1, "eviction ok": 1, "permissions ok": 1, "quorum ok": 1}
	for _, user := range []string{"default@", "default:" + password + "@", ":" + password + "@"} {
		b.nodes = "redis://" + user + s.Addr
		b.doctor(0, healthy)
	}
	s.Client.ACLSetUser(t.Context(), "locker", "on", "nopass", "~*", "&*", "+@all")
	s.Client.ACLSetUser(t.Context(), "default", "off")
	b.nodes = "redis://locker@" + s.Addr + "/3"
	b.doctor(0, healthy)
	b.nodes = "redis://locker@" + s.Addr + "/99"
	b.run("redlock doctor", 1, "has no such database", "setting db")
	b.nodes = "redis://" + s.Addr
	b.run("redlock doctor", 1, "correct the username and password")
}

// The master behind Sentinel is checked, and a Sentinel that is listed as a server is recognized.
func TestDoctor_Sentinel(t *testing.T) {
	b := newBed(t, 0)
	s := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{Master: servers.Options{Password: password}})
	b.nodes = "redis://:" + password + "@" + s.Addrs()[0] + "," + s.Addrs()[1] + "?master=leader"
	b.doctor(0, counts{"reachability ok": 1, "role ok": 1, "permissions ok": 1})
	b.doctor(1, counts{"role failed": 1}, "--nodes '"+b.nodes+"&replicas=9'")
	s.Servers[0].Kill(t)
	b.doctor(0, counts{"reachability warning": 1, "role ok": 1})
	port := loopback.Port()
	require.NoError(t, s.Servers[1].Client.Do(t.Context(), "SENTINEL", "MONITOR", "far", loopback.Host, port, 2).Err())
	b.nodes = "redis://" + s.Addrs()[1] + "?master=far"
	b.run("redlock doctor", 1, "announced master "+loopback.Addr(port), "address that is announced")
	b.nodes = s.Addrs()[1]
	b.run("redlock doctor", 1, "is a Sentinel", "?master=")
}

// A node behind Sentinel gets one warning if it lacks replicas, and is the only node or has a single address.
func TestDoctor_SentinelReplicas(t *testing.T) {
	b := newBed(t, 2)
	others := " " + b.nodes
	s := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{})
	listed, single := "redis://"+strings.Join(s.Addrs(), ",")+"?master=leader", "redis://"+s.Addrs()[0]+"?master=leader"
	for nodes, warnings := range map[string]int{
		listed: 1, single: 1, listed + "&replicas=1": 0, single + "&replicas=1": 0, listed + others: 0, single + others: 1,
	} {
		b.nodes = nodes
		b.doctor(0, counts{"sentinels warning": warnings})
	}

	b.nodes = listed
	b.writeGuarded()
	b.admit()
	b.run("redlock doctor --config guard.yaml", 0, "even with a guard", "add replicas=1")
}

// If TLS covers only the master, doctor names sentinel_tls on either port of a Sentinel, and passes once that is set.
func TestDoctor_SentinelTLS(t *testing.T) {
	b := newBed(t, 0)
	ca := servers.NewCA(t)
	secure := &servers.TLS{CA: ca, Cert: ca.Server(t)}
	options := servers.SentinelOptions{Password: password, Master: servers.Options{TLS: secure}}
	plainAddr := servers.StartSentinels(t, servers.Installed, options).Addrs()[0]
	options.TLS = secure
	tlsAddr := servers.StartSentinels(t, servers.Installed, options).Addrs()[0]
	trusted, login := "&ssl_ca_certs="+ca.File(t), "&sentinel_password="+password

	b.nodes = "rediss://" + tlsAddr + "?master=leader" + trusted
	out := b.run("redlock doctor --json", 1, "requires TLS", "sentinel_tls=true")
	b.requireFindings(out, counts{"reachability failed": 1, "encryption warning": 0})
	require.Equal(t, "doctor advises rediss://", strings.Contains(out, "rediss://"), false)

	b.nodes = "rediss://" + plainAddr + "?master=leader" + trusted + login
	b.run("redlock doctor", 78, "nodes[0].sentinel_tls", "unencrypted", "with false\n")
	b.nodes += "&sentinel_tls=false"
	out = b.run("redlock doctor --json", 0, "sent unencrypted", "sentinel_tls=true")
	b.requireFindings(out, counts{"encryption warning": 1, "sentinels warning": 1, "quorum ok": 1})

	b.nodes = "rediss://" + tlsAddr + "?master=leader&sentinel_tls=true" + trusted + login
	b.doctor(0, counts{"encryption warning": 0, "quorum ok": 1})

	b.nodes = "redis://" + plainAddr + "?master=leader" + login
	b.doctor(1, counts{"encryption warning": 0})
}

// Doctor asks each Sentinel whether it can fail over, with the Sentinels' own TLS and login. A denial is no finding.
func TestDoctor_Failover(t *testing.T) {
	b := newBed(t, 0)
	ca := servers.NewCA(t)
	secure := &servers.TLS{CA: ca, Cert: ca.WrongName(t), ClientCert: true}
	s := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{
		TLS: secure, Users: []string{"asker on >" + password + " &* +@all"}, Master: servers.Options{TLS: secure},
	})
	cert, key := ca.Client(t).Files(t)
	b.nodes = "rediss+sentinel://" + strings.Join(s.Addrs(), ",") + "/leader?tls_server_name=elsewhere.invalid" +
		"&ssl_ca_certs=" + ca.File(t) + "&ssl_certfile=" + cert + "&ssl_keyfile=" + key +
		"&sentinel_username=asker&sentinel_password=" + password
	b.doctor(0, counts{"failover warning": 0})

	last := s.Servers[2]
	require.NoError(t, last.Client.Do(t.Context(), "SENTINEL", "SET", "leader", "quorum", 3).Err())
	b.doctor(0, counts{"failover warning": 0})
	require.NoError(t, last.Client.Do(t.Context(), "SENTINEL", "SET", "leader", "quorum", 4).Err())
	b.run("redlock doctor", 0, last.Addr+" cannot fail over", "quorum is 4", "only 3", "fix: ")

	require.NoError(t, last.Client.ACLSetUser(t.Context(), "asker", "-sentinel|master").Err())
	b.doctor(0, counts{"failover warning": 0, "failover unknown": 0})
}

// Doctor warns if a node relies on its append-only file, and "default" is known not to be allowed a lock's key.
func TestDoctor_DefaultPermissions(t *testing.T) {
	b := newBed(t, 0)
	s := b.addYoung(servers.Options{Durable: true, Users: []string{"locker on >" + password + " ~* &* +@all -config"}})
	b.nodes = "redis://locker:" + password + "@" + s.Addr
	b.run("redlock doctor", 0, "warning  persistence", `fix: only while "default" is off`, "~* &* +@all", "restart_guard")

	b.writeGuarded()
	b.admit()
	b.doctor(0, counts{"persistence ok": 1}, "--config guard.yaml")

	require.NoError(t, s.Client.ACLSetUser(t.Context(), "default", "~lock:*", "+@all").Err())
	b.write("prefix.yaml", `key_prefix: "lock:"`)
	b.doctor(0, counts{"persistence unknown": 1}, "--config prefix.yaml")
	b.doctor(0, counts{"persistence warning": 1})

	require.NoError(t, s.Client.ACLSetUser(t.Context(), "locker", "+config", "-acl").Err())
	b.doctor(0, counts{"persistence ok": 1})
}

// promptReplicas are persistent servers whose replicas acknowledge writes as soon as they are online.
var promptReplicas = servers.Options{Durable: true, Config: []string{"repl-diskless-sync no"}}

// The only node gets a warning if none of its master's replicas may fail. The advised Sentinel set-up gets none.
func TestDoctor_SpareReplica(t *testing.T) {
	b := newBed(t, 2)
	others := " " + b.nodes
	s := servers.StartSentinels(t, servers.Installed, servers.SentinelOptions{Master: promptReplicas})
	node := "redis://" + strings.Join(s.Addrs(), ",") + "?master=leader"
	b.nodes = node + "&replicas=1"
	b.doctor(0, counts{"replicas warning": 1})

	master := s.Groups[0].Servers[0]
	master.StartReplica(t, master.Port, promptReplicas)
	for nodes, warnings := range map[string]int{
		node: 0, master.Addr: 1, node + "&replicas=2": 1, node + "&replicas=2" + others: 0,
	} {
		b.nodes = nodes
		b.doctor(0, counts{"replicas warning": warnings})
	}

	b.nodes = node + "&replicas=1"
	b.writeGuarded()
	b.admit()
	b.run("redlock doctor --config guard.yaml", 0, "failed: 0, warnings: 0, unknown: 0")
}

// A replica that is still synchronizing is neither a required nor a spare one.
func TestDoctor_SyncingReplica(t *testing.T) {
	b := newBed(t, 0)
	master := b.addYoung(promptReplicas)
	b.nodes += "?replicas=1"
	online := master.StartReplica(t, master.Port, promptReplicas)
	// The next replica waits for a snapshot, which the master delays.
	for setting, value := range map[string]string{"repl-diskless-sync": "yes", "repl-diskless-sync-delay": "3600"} {
		require.NoError(t, master.Client.ConfigSet(t.Context(), setting, value).Err())
	}
	servers.Start(t, servers.Installed,
		servers.Options{Config: []string{fmt.Sprint("replicaof 127.0.0.1 ", master.Port)}, Young: true})
	awaitInfo(t, master.Client, "connected_slaves:2 state=wait_bgsave")
	b.doctor(0, counts{"role ok": 1, "replicas warning": 1})

	online.Kill(t)
	awaitInfo(t, master.Client, "connected_slaves:1")
	if out := b.run("redlock doctor", 1, "0 of 1 required replicas"); strings.Contains(out, "grant") {
		t.Errorf("doctor advises a grant:\n%s", out)
	}
}

// A cluster that is the only node gets one warning, for all shards, unless it requires some of its replicas but
// not all. The advised cluster gets none.
func TestDoctor_ClusterReplicas(t *testing.T) {
	b := newBed(t, 2)
	others := " " + b.nodes
	c := servers.StartCluster(t, servers.Installed, servers.ClusterOptions{TwoReplicas: true, Member: promptReplicas})
	for nodes, warnings := range map[string]int{
		c.URI(): 1, c.Addrs()[0]: 1, c.URI() + "?replicas=2": 1, c.URI() + others: 0,
	} {
		b.nodes = nodes
		b.doctor(0, counts{"replicas warning": warnings})
	}
	b.nodes = c.URI()
	b.run("redlock doctor", 0, "two holders", "add replicas=1")

	b.nodes = c.URI() + "?replicas=1"
	b.run("redlock doctor", 0, "failed: 0, warnings: 0, unknown: 0")

	c.Replicas[1].Kill(t) // one shard with one replica is enough
	b.run("redlock doctor", 0, c.Masters[1].Addr+" has no spare replica", "warnings: 1,")
}

// Until the rewrite of the append-only file has succeeded, doctor says to wait for it, whatever else is set.
func TestDoctor_UnfinishedRewrite(t *testing.T) {
	slow := []any{"CONFIG", "SET", "rdb-key-save-delay", time.Minute.Microseconds()}
	for state, prepare := range map[string]func(*testing.T, *redis.Client) error{
		"aof_rewrite_in_progress:1": func(t *testing.T, c *redis.Client) error { return c.Do(t.Context(), slow...).Err() },
		"aof_rewrite_scheduled:1": func(t *testing.T, c *redis.Client) error {
			return errors.Join(c.Do(t.Context(), slow...).Err(), c.BgSave(t.Context()).Err())
		},
		"aof_last_bgrewrite_status:err": func(t *testing.T, c *redis.Client) error { return obstructRewrite(t, c, 1) },
		"aof_rewrite_scheduled:0 aof_last_bgrewrite_status:err": func(t *testing.T, c *redis.Client) error {
			require.NoError(t, c.ConfigSet(t.Context(), "appendonly", "yes").Err())
			awaitInfo(t, c, "aof_rewrite_in_progress:0 aof_rewrite_scheduled:0")
			return errors.Join(obstructRewrite(t, c, 2), c.BgRewriteAOF(t.Context()).Err())
		},
	} {
		t.Run(state, func(t *testing.T) {
			b := newBed(t, 1)
			ctx, client := t.Context(), b.servers[0].Client
			require.NoError(t, client.Set(ctx, "data", 1, 0).Err())
			require.NoError(t, prepare(t, client))
			defer client.Do(ctx, "SHUTDOWN", "NOSAVE", "FORCE") // which also ends the slow child process
			require.NoError(t, client.ConfigSet(ctx, "appendonly", "yes").Err())
			awaitInfo(t, client, state)
			const advice = "wait until the rewrite has succeeded"
			b.run("redlock doctor", 0, advice)
			require.NoError(t, client.ConfigSet(ctx, "appendfsync", "always").Err())
			b.run("redlock doctor", 0, advice)
			b.writeGuarded()
			b.admit()
			b.run("redlock doctor --config guard.yaml", 0, advice)
		})
	}
}

// obstructRewrite makes the nth rewrite of the append-only file fail, because a file cannot replace a directory.
func obstructRewrite(t *testing.T, c *redis.Client, n int) error {
	dir := c.ConfigGet(t.Context(), "dir").Val()["dir"]
	return os.MkdirAll(filepath.Join(dir, "appendonlydir", fmt.Sprintf("appendonly.aof.%d.base.rdb", n)), 0o700)
}

// awaitInfo waits until INFO has all of the space-separated fields.
func awaitInfo(t *testing.T, c *redis.Client, fields string) {
	t.Helper()
	require.Eventually(t, func() error {
		info := c.Info(t.Context()).Val()
		for field := range strings.FieldsSeq(fields) {
			if !strings.Contains(info, field) {
				return fmt.Errorf("INFO lacks %s:\n%s", field, info)
			}
		}
		return nil
	})
}

// Every master of a cluster is checked, whether the cluster is declared or detected.
func TestDoctor_Cluster(t *testing.T) {
	b := newBed(t, 0)
	c := servers.StartCluster(t, servers.Installed, servers.ClusterOptions{NoReplicas: true})
	c.Masters[2].Client.ConfigSet(t.Context(), "maxmemory-policy", "allkeys-lru")
	for _, b.nodes = range []string{c.URI(), c.Addrs()[0]} {
		b.doctor(0, counts{
			"role ok": 3, "independence ok": 3, "eviction warning": 1, "replicas warning": 0, "permissions ok": 1,
		})
	}
	for _, master := range c.Masters { // the library uses sharded Pub/Sub
		master.Client.ACLSetUser(t.Context(), "default", "-publish", "-subscribe")
	}
	b.doctor(0, counts{"permissions ok": 1})
	c.Masters[1].Kill(t)
	b.doctor(1, counts{"reachability failed": 1, "reachability ok": 2})
	b.run("redlock doctor", 1, "server "+c.Masters[1].Addr, "address that is announced")
	b.run("redlock list", 69, "no quorum")
}

// A server that refuses commands because of its own state gets the fix for that state.
func TestDoctor_ServerState(t *testing.T) {
	b := newBed(t, 1)
	ctx, client := t.Context(), b.servers[0].Client
	for setting, fix := range map[string]string{"maxmemory": "raise maxmemory", "min-replicas-to-write": "lower min-"} {
		require.NoError(t, client.ConfigSet(ctx, setting, "1").Err())
		b.run("redlock doctor", 1, fix)
		require.NoError(t, client.ConfigSet(ctx, setting, "0").Err())
	}
	// A snapshot cannot be renamed over a directory.
	dump := filepath.Join(client.ConfigGet(ctx, "dir").Val()["dir"], "dump.rdb")
	require.NoError(t, os.Mkdir(dump, 0o700))
	require.NoError(t, client.ConfigSet(ctx, "save", "3600 1").Err())
	require.NoError(t, client.BgSave(ctx).Err())
	require.Eventually(t, func() error {
		if err := client.Ping(ctx).Err(); !redis.HasErrorPrefix(err, "MISCONF") {
			return fmt.Errorf("PING = %w, want MISCONF", err)
		}
		return nil
	})
	if text := b.run("redlock doctor", 1, "MISCONF", "the server's disk"); strings.Contains(text, "TLS") {
		t.Errorf("the fix mentions TLS:\n%s", text)
	}
}

// A policy that the library refuses is one finding, which allow_eviction accepts.
func TestDoctor_AllowEviction(t *testing.T) {
	b := newBed(t, 0)
	b.addYoung(servers.Options{Config: []string{"maxmemory 100mb", "maxmemory-policy allkeys-lfu"}})
	b.doctor(1, counts{"eviction failed": 1, "permissions ok": 1, "quorum failed": 1})
	b.write("config", "allow_eviction: true")
	b.requireFindings(b.run("redlock doctor --config config --json", 0), counts{"eviction ok": 1, "quorum ok": 1})
}
