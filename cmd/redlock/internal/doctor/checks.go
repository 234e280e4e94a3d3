package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

func notReported(field string) verdict {
	return verdict{Unknown, "INFO is denied or lacks " + field, "grant +info, or check with the server's operator"}
}

// remedies has the fix for each error code with which a server reports its own state.
var remedies = map[string]string{
	"MISCONF":     "free or repair the server's disk, on which a write has failed; see its log",
	"LOADING":     "wait until the server has loaded its data",
	"BUSY":        "wait for the running script, or end it with SCRIPT KILL",
	"OOM":         "free memory on the server, or raise maxmemory",
	"NOREPLICAS":  "restore the server's replicas, or lower min-replicas-to-write",
	"MASTERDOWN":  "list the master instead of this replica",
	"CLUSTERDOWN": "restore the failed master; see redis-cli --cluster check",
	"DENIED":      "set a password on the server, which is in protected mode",
}

const restoreReplicas = "restore the replicas and let them synchronize, or lower the node's replicas setting"

// failure returns the verdict for err, with the fix for its error code if it has one.
func failure(err error, otherwise string) verdict {
	detail := describe(err)
	if strings.Contains(detail, "max number of clients") {
		return verdict{Failed, detail, "close idle connections to the server, or raise maxclients"}
	}
	if strings.Contains(detail, "the server's certificate has expired") {
		return verdict{Failed, detail, "renew the server's certificate and make it load that, or correct this host's clock"}
	}
	if strings.Contains(detail, "is a load balancer") {
		return verdict{Failed, detail, "list each master as a node of its own, at an address that leads only to it"}
	}
	if strings.Contains(detail, "the replicas did not acknowledge") {
		return verdict{Failed, detail, restoreReplicas}
	}
	if isUnknownCommand(err) {
		return verdict{Failed, detail, restoreCommands}
	}
	for word := range strings.FieldsFuncSeq(detail, func(r rune) bool { return !unicode.IsLetter(r) }) {
		if fix, known := remedies[word]; known {
			return verdict{Failed, detail, fix}
		}
	}
	return verdict{Failed, detail, otherwise}
}

func (s server) reachability() verdict {
	var setting string
	if invalid, ok := errors.AsType[*redlock.ConfigError](s.err); ok {
		_, setting, _ = strings.Cut(invalid.Field, ".")
	}
	switch {
	case setting == "password" || redis.IsAuthError(s.err):
		return verdict{Failed, describe(s.err), "correct the username and password"}
	case setting == "username" || redis.IsPermissionError(s.err):
		return verdict{Failed, describe(s.err), grantACL}
	case setting != "":
		return verdict{Failed, describe(s.err), "check the node's setting " + setting}
	case s.err != nil && (s.member || strings.Contains(s.err.Error(), "announced master")):
		return failure(s.err, "check that the master runs, and that this host can reach the address that is announced for it")
	case s.err != nil:
		return failure(s.err, "check that the server runs, and the node's address and TLS settings")
	case s.sentinelErr != nil:
		return verdict{Warning, describe(s.sentinelErr), "check that every Sentinel runs and monitors this master"}
	}
	return ok("version " + cmp.Or(s.info["valkey_version"], s.info["redis_version"], "unknown"))
}

// sentinels returns the verdict on a node behind Sentinel whose old master could go on granting locks after a
// failover, or the zero verdict. alone is whether it is the only node.
func sentinels(n redlock.Node, alone bool) verdict {
	fix := "run two replicas and add replicas=1 to the node, or with more replicas, require all but one " + seeSentinel
	if len(n.Sentinels) == 1 {
		fix += "; also list the address of each Sentinel"
	}
	switch {
	case len(n.Sentinels) == 0 || n.Replicas > 0:
	case alone:
		const detail = "without replicas, a master that is cut off can cause two holders in a fast failover, " +
			"even with a guard"
		return verdict{Warning, detail, fix}
	case len(n.Sentinels) == 1:
		const detail = "behind one address, the Sentinels cannot be compared, so a stale one can cause two holders"
		return verdict{Warning, detail, fix}
	}
	return verdict{}
}

// encryption returns the verdict on a node whose TLS leaves out the Sentinels' password, or the zero verdict.
// [redlock.New] accepts such a node only with sentinel_tls=false.
func encryption(n redlock.Node) verdict {
	masterTLS := n.TLS || n.TLSConfig != nil
	if masterTLS && !n.SentinelTLS && n.SentinelPassword != "" {
		const detail = "the Sentinels' password is sent unencrypted, because TLS covers only the master"
		return verdict{Warning, detail, "add sentinel_tls=true to the node, and list the Sentinels' TLS ports"}
	}
	return verdict{}
}

// These are parts of the fixes that need no access to a server's settings.
const (
	setGuard          = "set restart_guard to the longest TTL in every process"
	guardOrAccept     = setGuard + ", or accept a rare second holder " + seeHostedPrimary
	seeSentinel       = `(see "Sentinel and failover" in docs/deployment.md)`
	seeHostedPrimary  = `(see "One hosted primary" in docs/deployment.md)`
	seeHostedServices = `(see "Hosted services" in docs/compatibility.md)`
)

// replicas returns the verdict on a node that one failed server can stop, or whose failover can cause two holders,
// or else the zero verdict. It is for the only node, because a quorum tolerates both. [sentinels] judges a
// failover by Sentinel.
func (n *node) replicas(cfg redlock.Config) verdict {
	required := n.config.Replicas
	plainAddress := len(n.config.Sentinels) == 0 && !n.clustered()
	for _, s := range n.masters {
		asynchronous := required == 0 && s.replicas() > 0
		switch {
		case required > 0 && s.replicas() == required:
			detail := fmt.Sprintf("the master %s has no spare replica, so locking stops if it or a replica fails", s.address)
			fix := fmt.Sprintf("restore or add replicas until each master has %d", required+1)
			if plainAddress {
				fix += "; if a hosted service has only one, do not set replicas " + seeHostedPrimary
			}
			return verdict{Warning, detail, fix}
		case s.replicas() >= required+2 && !n.clustered() && (required > 0 || plainAddress):
			return spareReplicas(cfg, s.replicas(), required)
		case asynchronous && s.clustered():
			const detail = "without replicas=1, a master that is cut off can cause two holders"
			return verdict{Warning, detail, "run two replicas of each master, add replicas=1 to the node, and set ttl to 60s " +
				`(see "Redis Cluster" in docs/deployment.md)`}
		case asynchronous && plainAddress && cfg.RestartGuard == 0:
			const detail = "the master has a replica, and a process that starts just after a failover can be a second holder"
			return verdict{Warning, detail, guardOrAccept}
		}
	}
	return verdict{}
}

// spareReplicas returns the verdict on a master that can go on granting locks after one of its replicas is promoted.
func spareReplicas(cfg redlock.Config, connected, required int) verdict {
	detail := fmt.Sprintf("the master needs only %d of its %d replicas, so a failover can cause two holders",
		required, connected)
	fix := fmt.Sprintf("set replicas=%d on the node, and grant +wait %s", connected-1, seeSentinel)
	if required == 0 {
		if cfg.RestartGuard == 0 {
			fix += "; also " + setGuard
		}
		fix += "; on a hosted service, you can accept the risk instead " + seeHostedPrimary
	}
	return verdict{Warning, detail, fix}
}

func (s server) role(n redlock.Node) verdict {
	switch {
	case s.info["sentinel_masters"] != "":
		return verdict{Failed, "the server is a Sentinel", "add ?master=NAME to the URI, or &master=NAME if it has a query"}
	case s.info["role"] == "":
		return notReported("role")
	case s.info["role"] != "master":
		return verdict{Failed, "the server is a replica", "list its master instead, or run REPLICAOF NO ONE"}
	case s.info["connected_slaves"] != "" && s.replicas() < n.Replicas:
		detail := fmt.Sprintf("%d of %d required replicas are connected and synchronized", s.replicas(), n.Replicas)
		return verdict{Failed, detail, restoreReplicas}
	}
	return ok("master")
}

// independence compares s, which belongs to nodes[own], with the servers of the other nodes.
func (s server) independence(nodes []node, own int) verdict {
	if s.info["run_id"] == "" {
		return notReported("run_id")
	}
	const separate = "give each node its own master"
	result := ok("shares no server with another node")
	for i, n := range nodes {
		for _, other := range n.masters {
			same := func(field string) bool { return s.info[field] != "" && s.info[field] == other.info[field] }
			switch {
			case i == own || other.err != nil:
			case same("run_id") && len(n.masters) > 1:
				return verdict{Failed, "in the same cluster as " + n.config.String(), "list the cluster as one node"}
			case same("run_id"):
				return verdict{Failed, "the same server as " + n.config.String(), separate}
			case same("master_replid"):
				return verdict{Failed, "shares replicated data with " + n.config.String(), separate}
			case hostOf(s.address) == hostOf(other.address):
				result = verdict{Warning, "the same host as " + n.config.String(), "put each node in its own failure domain"}
			}
		}
	}
	return result
}

// applySetting follows a server setting in a fix. A failover would undo an edit of the file.
const applySetting = "with CONFIG SET, here and on any replicas, " +
	"and save that with CONFIG REWRITE or in the arguments of the next start, " +
	"and in any tool that writes the configuration"

func (s server) eviction(cfg redlock.Config) verdict {
	const fix = "set maxmemory-policy noeviction " + applySetting +
		"; on a hosted service, set that policy in the provider's settings"
	switch policy := s.info["maxmemory_policy"]; {
	case cfg.AllowEviction:
		return ok("allow_eviction accepts any policy")
	case policy == "":
		return notReported("maxmemory_policy")
	case policy == "noeviction":
		return ok(policy)
	case s.info["maxmemory"] == "0":
		return verdict{Warning, policy + " can evict held locks once maxmemory is set", fix}
	default:
		return verdict{Failed, policy + " can evict held locks", fix}
	}
}

// rewriteUnfinished reports whether the append-only file is on, but may not have the data yet. INFO does not tell
// the first rewrite, before which a restart empties the server, from a later one.
func (s server) rewriteUnfinished() bool {
	pending := s.info["aof_rewrite_in_progress"] == "1" || s.info["aof_rewrite_scheduled"] == "1"
	return s.info["aof_enabled"] == "1" && (pending || s.info["aof_last_bgrewrite_status"] == "err")
}

// grantDefault starts with its condition, because the grant would otherwise open the server to everyone.
const grantDefault = `only while "default" is off or has a password that only administrators know, ` +
	"give it ~* &* +@all, here and on any replicas, and save that " + `(see "Server settings" in docs/deployment.md)`

func (s server) persistence(cfg redlock.Config) verdict {
	const await = "wait until the rewrite has succeeded, or a restart can empty the server " +
		`(see "A server that is in use" in docs/operations.md)`
	const checkDisk = "check the server's disk and log"
	fix := "set appendfsync always " + applySetting
	if s.info["aof_enabled"] == "0" {
		fix = "first run CONFIG SET appendonly yes and " + await + "; do that on any replicas too; then " + fix
	}
	var orGuard string
	alternative := "; on a hosted service, choose synchronous durable writes in the provider's settings " +
		"if it offers them " + seeHostedServices
	if !s.clustered() {
		orGuard = "; alternatively, " + setGuard
		alternative = "; alternatively, or on a hosted service, accept that a restart ends held locks early, or " +
			setGuard + " " + seeHostedPrimary
	}
	switch {
	case s.rewriteUnfinished() && s.info["aof_last_bgrewrite_status"] == "err":
		const detail = "the rewrite of the append-only file has failed"
		return verdict{Warning, detail, checkDisk + ", run BGREWRITEAOF, and " + await}
	case s.rewriteUnfinished():
		return verdict{Warning, "the rewrite of the append-only file has not finished", await}
	case s.info["aof_last_write_status"] == "err" || s.info["rdb_last_bgsave_status"] == "err":
		return verdict{Warning, "the last write to disk failed", checkDisk}
	case cfg.RestartGuard > 0:
		return ok("the restart guard covers a loss of data")
	case s.info["aof_enabled"] == "":
		return notReported("aof_enabled")
	case s.info["aof_enabled"] == "0":
		return verdict{Warning, "a restart can lose held locks (appendonly no)", fix + alternative}
	case s.defaultRefused:
		const detail = `a restart can lose held locks, because the user "default" may not write them`
		return verdict{Warning, detail, grantDefault + orGuard}
	case s.appendfsync == "":
		const detail = "appendonly is on, but CONFIG GET is denied"
		return verdict{Unknown, detail, "verify that appendfsync is always" + alternative}
	case s.appendfsync != "always":
		return verdict{Warning, "a crash can lose held locks (appendfsync " + s.appendfsync + ")", fix + alternative}
	}
	return ok("appendfsync always")
}

// latency compares the round trip with the time for which the library waits for a slow minority.
func (s server) latency(cfg redlock.Config) verdict {
	ttl := cmp.Or(cfg.TTL, 10*time.Second)
	limit := cmp.Or(cfg.NodeTimeout, min(max(ttl/20, 25*time.Millisecond), 250*time.Millisecond))
	detail := s.roundTrip.Round(time.Microsecond).String()
	if s.roundTrip > limit/2 {
		detail += fmt.Sprintf(", and a vote can time out after %v", limit)
		return verdict{Warning, detail, "use a closer or less loaded server, or raise node_timeout"}
	}
	return ok(detail)
}
