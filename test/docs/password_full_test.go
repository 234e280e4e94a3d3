//go:build full

package docs_test

import (
	"context"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// If the replicas and the Sentinels keep the old password, locking works until the master crashes. The remaining
// replica then cannot log in to the new master, which therefore grants no lock.
func TestPassword_WithoutReplication(t *testing.T) {
	t.Parallel()
	p := startPasswordChange(t)
	p.addPassword()
	m := p.deploy()
	p.removeOldPassword()
	require.Eventually(t, func() error { return m.Do(t.Context(), "job", noWork) })

	old := p.group.Master(t)
	old.Kill(t)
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

	old.Restart(t) // the new requirepass has been saved
	require.ErrorContains(t, runCommand(t, old, "AUTH secret").Err(), "WRONGPASS")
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
	servers.Admit(t, p.connect("secret"))
	return p
}

// connect returns a manager with the advised configuration.
func (p *passwordChange) connect(password string) *redlock.Manager {
	cfg := decodeConfig(p.t, readFile(p.t, deployDir+"sentinel/redlock.yaml"))
	cfg.Nodes[0] = redlock.Node{Sentinels: p.Addrs(), Master: "locks", Password: password, Replicas: cfg.Nodes[0].Replicas}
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
	p.onServers(passwordCommands(p.t, "ACL SETUSER default ")[0])
	for _, s := range p.group.Servers {
		s.UsePassword("new-admin-secret")
	}
}

func (p *passwordChange) deploy() *redlock.Manager {
	m := p.connect("new-admin-secret")
	require.Eventually(p.t, func() error { return m.Do(p.t.Context(), "job", noWork) })
	return m
}

func (p *passwordChange) removeOldPassword() {
	p.onServers(passwordCommands(p.t, "CONFIG SET requirepass ")[0])
	require.ErrorContains(p.t, runCommand(p.t, p.group.Servers[0], "AUTH secret").Err(), "WRONGPASS")
}
