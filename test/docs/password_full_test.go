//go:build full

package docs_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// After the steps of "Changing a password" in docs/deployment.md, the advised set-up behind Sentinel resumes locking
// when its master crashes. The old master returns as a replica.
func TestPassword_Failover(t *testing.T) {
	t.Parallel()
	p := startPasswordChange(t)
	p.addPassword()
	p.updateReplication()
	m := p.deploy()
	p.removeOldPassword()

	old := p.group.Master(t)
	old.Kill(t)
	p.group.AwaitFailover(t, old)
	require.Eventually(t, func() error { return m.Do(t.Context(), "job", noWork) })
	old.Restart(t)
	awaitReply(t, old, "INFO replication", "master_link_status:up")
}

// If the replicas and the Sentinels keep the old password, locking works until the master crashes. The remaining
// replica then cannot log in to the new master, which therefore grants no lock.
func TestPassword_WithoutReplication(t *testing.T) {
	t.Parallel()
	p := startPasswordChange(t)
	p.addPassword()
	m := p.deploy()
	p.removeOldPassword()
	require.Eventually(t, func() error { return m.Do(t.Context(), "job", noWork) })

	p.group.Master(t).Kill(t)
	p.group.Failover(t) // on their own, the Sentinels could lose their last connections first
	require.Eventually(t, func() error {
		err := m.Do(t.Context(), "job", noWork)
		if err == nil {
			t.Fatal("Do = nil, want a master without a replica")
		}
		if !strings.Contains(err.Error(), "the replicas did not acknowledge") {
			return err // the quarantine comes first
		}
		return nil
	})
}

func noWork(context.Context, *redlock.Lock) error { return nil }

// A passwordChange is an operator who changes the requirepass of three servers behind Sentinel.
type passwordChange struct {
	*servers.Sentinels
	t     *testing.T
	group *servers.Group
}

func startPasswordChange(t *testing.T) *passwordChange {
	sentinels := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{
		Masters: []string{"locks"}, Replicas: 2, Master: servers.Options{Password: "secret", Durable: true},
	})
	p := &passwordChange{sentinels, t, sentinels.Groups[0]}
	m := p.connect("secret")
	require.Eventually(t, func() error { return m.Admit(t.Context()) }) // it refuses a server that is slow to reply
	return p
}

// connect returns a manager with the advised configuration.
func (p *passwordChange) connect(password string) *redlock.Manager {
	advised := section(p.t, "docs/deployment.md", "Sentinel and failover").Blocks()[1].Text
	address := ":" + password + "@" + strings.Join(p.Addrs(), ",")
	var cfg redlock.Config
	require.NoError(p.t, yaml.Unmarshal([]byte(strings.Replace(advised, "10.0.0.1,10.0.0.2,10.0.0.3", address, 1)), &cfg))
	require.Equal(p.t, "the Sentinels are the test's", slices.Equal(cfg.Nodes[0].Sentinels, p.Addrs()), true)
	m, err := redlock.New(cfg)
	require.NoError(p.t, err)
	p.t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

// onServers runs a command on the master and its replicas, and saves the change.
func (p *passwordChange) onServers(command string) {
	for _, s := range p.group.Servers {
		require.NoError(p.t, runCommand(p.t, s, command).Err())
		require.NoError(p.t, runCommand(p.t, s, passwordCommands(p.t, "CONFIG REWRITE")[0]).Err())
	}
}

func (p *passwordChange) addPassword() {
	p.onServers(strings.Replace(passwordCommands(p.t, "ACL SETUSER ")[0], "locker", "default", 1))
	for _, s := range p.group.Servers {
		s.UsePassword("new-secret")
	}
}

func (p *passwordChange) updateReplication() {
	p.onServers(passwordCommands(p.t, "CONFIG SET masterauth ")[0])
	for _, sentinel := range p.Servers {
		require.NoError(p.t, runCommand(p.t, sentinel, passwordCommands(p.t, "SENTINEL SET ")[0]).Err())
	}
}

func (p *passwordChange) deploy() *redlock.Manager {
	m := p.connect("new-secret")
	require.Eventually(p.t, func() error { return m.Do(p.t.Context(), "job", noWork) })
	return m
}

func (p *passwordChange) removeOldPassword() {
	p.onServers(passwordCommands(p.t, "CONFIG SET requirepass ")[0])
	require.ErrorContains(p.t, runCommand(p.t, p.group.Servers[0], "AUTH secret").Err(), "WRONGPASS")
}
