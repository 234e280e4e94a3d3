//go:build full

package docs_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const otherPassword = "another-password"

// Doctor warns of a replica that refuses the services' login, and of no other.
func TestDoctor_ReplicaLogin(t *testing.T) {
	t.Parallel()
	program := buildCommand(t)
	for name, c := range map[string]struct {
		layout  layout
		tls     bool
		mistake string
	}{
		"another password": {sentinelLayout, true, "ACL SETUSER locker resetpass >" + otherPassword},
		"no user":          {sentinelLayout, false, "ACL DELUSER locker"},
		"cluster":          {clusterLayout, false, "ACL DELUSER locker"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDeployment(t, servers.Default, c.layout)
			if c.tls {
				d.useTLS()
			}
			d.start()
			d.awaitHealthy()
			d.requireNoFailoverWarning(program)
			replica := d.servers[len(d.servers)-1]
			require.NoError(t, runCommand(t, replica, c.mistake).Err())
			d.awaitWarning(program, "login is refused by the replica "+replica.Addr+"\n")

			replica.Kill(t) // any other error is no refusal
			problems := d.doctor(program)
			require.Equal(t, "refusals in "+problems, strings.Count(problems, "login is refused"), 0)
		})
	}
}

// A replica with priority 0 is never promoted, so it needs no user for the services.
func TestDoctor_ReplicaPriority(t *testing.T) {
	t.Parallel()
	program := buildCommand(t)
	for _, kind := range servers.Flavors() {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			d := newDeployment(t, kind, sentinelLayout)
			d.start()
			d.awaitHealthy()
			replica := d.servers[2]
			require.NoError(t, runCommand(t, replica, "ACL DELUSER locker").Err())
			d.awaitWarning(program, "login is refused by the replica "+replica.Addr+"\n")

			require.NoError(t, runCommand(t, replica, "CONFIG SET replica-priority 0").Err())
			d.awaitClean(program)
		})
	}
}

// Doctor warns of a replica or a Sentinel that a Sentinel cannot reach, and names both.
func TestDoctor_UnreachableMember(t *testing.T) {
	t.Parallel()
	program := buildCommand(t)
	for name, makeMistake := range map[string]func(d *deployment) (unreachable string){
		"password of default": func(d *deployment) string {
			d.start()
			d.awaitHealthy()
			replica := d.servers[2]
			require.NoError(d.t, runCommand(d.t, replica, "ACL SETUSER default resetpass >"+otherPassword).Err())
			require.NoError(d.t, runCommand(d.t, replica, "CLIENT KILL USER default").Err())
			return "the replica " + replica.Addr
		},
		"replica-announce-ip": func(d *deployment) string {
			d.edit("redis.conf", "replica-announce-ip OWN_ADDRESS", "replica-announce-ip 127.0.0.9")
			d.start()
			return fmt.Sprint("the replica 127.0.0.9:", d.port)
		},
		"different passwords": func(d *deployment) string {
			d.start()
			d.awaitHealthy()
			d.changeRequirepass(d.sentinels[2])
			return "the Sentinel " + d.sentinels[2].Addr
		},
		"requirepass alone": func(d *deployment) string {
			d.start()
			d.awaitHealthy()
			for _, s := range d.sentinels {
				d.restartEdited(s, strings.NewReplacer(sentinelAdminPassword, otherPassword).Replace)
			}
			return "the Sentinel " + d.sentinels[1].Addr + " or the Sentinel " + d.sentinels[2].Addr
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDeployment(t, servers.Default, sentinelLayout)
			unreachable := makeMistake(d)
			d.awaitWarning(program, "the Sentinel "+d.sentinels[0].Addr+" cannot reach "+unreachable+"\n")
		})
	}
}

// Doctor names a Sentinel that is down, warns of a replaced host, and is clean after the manual's procedure.
func TestDoctor_ReplacedHost(t *testing.T) {
	t.Parallel()
	program := buildCommand(t)
	d := newDeployment(t, servers.Default, sentinelLayout)
	d.start()
	d.awaitHealthy()
	oldServer, oldSentinel := d.servers[2], d.sentinels[2]
	oldServer.Kill(t)
	oldSentinel.Kill(t)
	d.servers = d.servers[:2]
	d.sentinels = d.sentinels[:2]
	problems := d.awaitWarning(program, "the Sentinel "+oldSentinel.Addr+" does not report the master: ")
	require.Equal(t, "blame of all in "+problems, strings.Contains(problems, "no Sentinel"), false)

	for _, words := range deployCommands(t, d.heading) {
		d.startOn(4, words[1:])
	}
	d.edit("redlock.yaml", oldSentinel.Addr, d.sentinels[2].Addr)
	d.awaitWarning(program, "cannot reach the Sentinel "+oldSentinel.Addr+" or the replica "+oldServer.Addr+"\n")

	_, lastStep, _ := strings.Cut(section(t, "docs/operations.md", "Replacing a host behind Sentinel").Text, "\n4. ")
	spans := pages.Spans(lastStep)
	reset, show, counts := spans[0], spans[1], spans[2:]
	for _, s := range d.sentinels {
		require.NoError(t, runCommand(t, s, reset).Err())
		for _, count := range counts {
			d.await(func() error {
				if reply := runCommand(t, s, show).String(); !strings.Contains(reply, " "+count+" 2 ") {
					return fmt.Errorf("%s: %s, want %s 2", s.Addr, reply, count)
				}
				return nil
			})
		}
	}
	d.awaitHealthy()
	d.requireNoFailoverWarning(program)
	d.awaitClean(program)
}

// Doctor is clean without the last three permissions of "locker" in sentinel.conf. Once they are granted, they survive
// a restart of each Sentinel with another password, as the comment in that file describes.
func TestDoctor_SentinelPermissions(t *testing.T) {
	t.Parallel()
	program := buildCommand(t)
	const optional = " &+slave-reconf-done +sentinel|replicas +sentinel|sentinels"
	d := newDeployment(t, servers.Default, sentinelLayout)
	d.edit("sentinel.conf", optional, "")
	d.start()
	d.awaitHealthy()
	d.requireNoFailoverWarning(program)
	d.awaitClean(program)

	for _, s := range d.sentinels {
		for _, command := range []string{"ACL SETUSER locker" + optional, "SENTINEL FLUSHCONFIG"} {
			require.NoError(t, runCommand(t, s, command).Err())
		}
		d.changeRequirepass(s)
	}
	d.awaitHealthy()
	d.requireNoFailoverWarning(program)
	d.requireFailoverClient()
}

// A failover client of go-redis works with the shipped user of the Sentinels.
func TestDeploy_FailoverClient(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, servers.Default, sentinelLayout)
	d.start()
	d.requireFailoverClient()
}

// requireFailoverClient requires that a failover client subscribes to both of its channels, and that neither they nor
// a command of Sentinel is denied to it.
func (d *deployment) requireFailoverClient() {
	d.t.Helper()
	ctx, node, sentinel := d.t.Context(), decodeConfig(d.t, d.files["redlock.yaml"]).Nodes[0], d.sentinels[0]
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: node.Master, SentinelAddrs: []string{sentinel.Addr},
		SentinelUsername: node.SentinelUsername, SentinelPassword: node.SentinelPassword,
		Username: node.Username, Password: node.Password,
	})
	defer client.Close()
	require.NoError(d.t, client.Ping(ctx).Err())
	require.Eventually(d.t, func() error {
		if clients := sentinel.Client.ClientList(ctx).Val(); !strings.Contains(clients, " sub=2 ") {
			return fmt.Errorf("no client has two subscriptions:\n%s", clients)
		}
		return nil
	})
	denials, err := sentinel.Client.ACLLog(ctx, 0).Result()
	require.NoError(d.t, err)
	isNeeded := func(e *redis.ACLLogEntry) bool {
		return e.Reason == "channel" || strings.HasPrefix(e.Object, "sentinel")
	}
	if i := slices.IndexFunc(denials, isNeeded); i >= 0 {
		d.t.Errorf("ACL LOG has %+v", denials[i])
	}
}

// changeRequirepass gives a Sentinel another password, as the comment in sentinel.conf describes.
func (d *deployment) changeRequirepass(s *servers.Server) {
	s.UsePassword(otherPassword)
	d.restartEdited(s, func(text string) string {
		text = regexp.MustCompile(`(?m)^user default .*`).ReplaceAllString(text, "")
		return strings.ReplaceAll(text, sentinelAdminPassword, otherPassword)
	})
}

// restartEdited stops a Sentinel, edits the file that it has saved, and starts it again.
func (d *deployment) restartEdited(s *servers.Server, edit func(text string) string) {
	s.Kill(d.t)
	s.EditFile(d.t, "sentinel.conf", edit)
	s.Restart(d.t)
}

// awaitWarning returns the problems that doctor finds, once a warning contains text.
func (d *deployment) awaitWarning(program, text string) (problems string) {
	d.t.Helper()
	warning := regexp.MustCompile(`(?m)^\w+ warning: .*` + regexp.QuoteMeta(text))
	d.await(func() error {
		if problems = d.doctor(program); !warning.MatchString(problems) {
			return fmt.Errorf("no warning contains %q:\n%s", text, problems)
		}
		return nil
	})
	return problems
}

func (d *deployment) requireNoFailoverWarning(program string) {
	d.t.Helper()
	problems := d.doctor(program)
	require.Equal(d.t, "warnings in "+problems, strings.Count(problems, "failover warning"), 0)
}

// awaitClean returns when doctor finds no problem. It first finds the quarantine of a new master.
func (d *deployment) awaitClean(program string) {
	d.t.Helper()
	d.await(func() error {
		if problems := d.doctor(program); problems != "" {
			return fmt.Errorf("doctor finds:\n%s", problems)
		}
		return nil
	})
}
