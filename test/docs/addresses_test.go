package docs_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A changingAddress leads to a lock server, or to a cache that needs no password.
type changingAddress struct {
	*proxy.Relay
	t            *testing.T
	locks, cache *servers.Server
	login        string // the part of a URI before the host
	node         nodeAt
}

// withChangingAddress runs test by URI and through a client. The address first leads to the lock server.
func withChangingAddress(t *testing.T, options servers.Options, login string, test func(*testing.T, *changingAddress)) {
	for access, node := range accesses {
		t.Run(access, func(t *testing.T) {
			t.Parallel()
			a := &changingAddress{t: t, login: login, node: node}
			a.locks = servers.Start(t, servers.Default, options)
			a.cache = servers.Start(t, servers.Default, servers.Options{})
			a.Relay = proxy.StartRelay(t, a.locks.Addr, 0)
			test(t, a)
		})
	}
}

// config returns the configuration of a process that resolves the node's name to addr.
func (a *changingAddress) config(addr string) redlock.Config {
	return redlock.Config{Nodes: []redlock.Node{a.node(a.t, a.login+addr)}, KeyPrefix: "lock:"}
}

// passToCache ends the connections to the lock server, as if its container were recreated at another address.
func (a *changingAddress) passToCache() {
	a.LeadTo(a.cache.Addr)
	require.NoError(a.t, runCommand(a.t, a.locks, "CLIENT KILL TYPE normal").Err())
}

// withAdvisedLogin is withChangingAddress with the ACL user and the URI that the manual advises.
func withAdvisedLogin(t *testing.T, test func(*testing.T, *changingAddress)) {
	login := regexp.MustCompile(`redis://\S+@`).FindString(section(t, "docs/deployment.md", "Addresses that change").Text)
	withChangingAddress(t, servers.Options{Users: []string{documentedACL(t)}}, login, test)
}

// With an ACL user, another server on a node's address grants no lock and stores no key. A manager that has met it
// recovers when the address leads to the lock server again.
func TestAddresses_Advice(t *testing.T) {
	t.Parallel()
	withAdvisedLogin(t, func(t *testing.T, a *changingAddress) {
		misled := newManager(t, a.config(a.Addr))
		require.NoError(t, misled.Ping(t.Context()))
		a.passToCache()
		lock, err := newManager(t, a.config(a.locks.Addr)).TryLock(t.Context(), "job", redlock.WithAutoRenew())
		require.NoError(t, err)

		require.Eventually(t, func() error {
			_, err = misled.TryLock(t.Context(), "job")
			require.Equal(t, "there is a second holder", err == nil, false)
			if !errors.As(err, new(*redlock.ConfigError)) {
				return err
			}
			return nil
		})
		require.ErrorContains(t, err, "WRONGPASS")
		keys, err := a.cache.Client.DBSize(t.Context()).Result()
		require.NoError(t, err)
		require.Equal(t, "keys on the cache", keys, 0)

		a.LeadTo(a.locks.Addr)
		require.Eventually(t, func() error {
			if _, err := misled.TryLock(t.Context(), "job"); !errors.Is(err, redlock.ErrTaken) {
				return fmt.Errorf("TryLock = %v, want ErrTaken", err)
			}
			return nil
		})
		requirelock.Held(t, lock)
	})
}

// An election ends while another server has the address of its only node, and can be run again afterwards.
func TestAddresses_Election(t *testing.T) {
	t.Parallel()
	withAdvisedLogin(t, func(t *testing.T, a *changingAddress) {
		election := recipes.NewElection(newManager(t, a.config(a.Addr)), "scheduler")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		lead := func(context.Context, *redlock.Lock) error {
			stop()
			return nil
		}
		a.passToCache()
		require.ErrorAs[*redlock.ConfigError](t, election.Run(ctx, lead))

		a.LeadTo(a.locks.Addr)
		require.Eventually(t, func() error {
			if err := election.Run(ctx, lead); !errors.Is(err, context.Canceled) {
				return fmt.Errorf("Run = %v, want a term as the leader", err)
			}
			return nil
		})
	})
}

// Without an ACL user, the other server grants a lock that is held, despite a password or the restart guard.
func TestAddresses_WithoutUser(t *testing.T) {
	t.Parallel()
	const guard = 5 * time.Second
	for name, c := range map[string]struct {
		login string
		guard time.Duration
	}{
		"password":     {"redis://:secret@", 0},
		"default user": {"redis://default:secret@", 0},
		"guard":        {"redis://:secret@", guard},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withChangingAddress(t, servers.Options{Password: "secret"}, c.login, func(t *testing.T, a *changingAddress) {
				a.passToCache()
				var managers []*redlock.Manager
				for _, addr := range []string{a.locks.Addr, a.Addr} {
					cfg := a.config(addr)
					cfg.TTL, cfg.RestartGuard = c.guard, c.guard
					m, err := redlock.New(cfg)
					require.NoError(t, err)
					t.Cleanup(func() { m.Close(context.Background()) })
					require.Eventually(t, func() error { return m.Ping(t.Context()) }) // after any quarantine
					managers = append(managers, m)
				}
				first, err := managers[0].TryLock(t.Context(), "job", redlock.WithAutoRenew())
				require.NoError(t, err)
				second, err := managers[1].TryLock(t.Context(), "job", redlock.WithAutoRenew())
				require.NoError(t, err)
				require.Equal(t, "both locks are valid", first.Valid() && second.Valid(), true)
			})
		})
	}
}

// A Sentinel accepts a host name for a master, and reports that name, only with both hostnames lines of sentinel.conf.
func TestAddresses_Sentinel(t *testing.T) {
	t.Parallel()
	var lines []string
	for _, span := range pages.Spans(readFile(t, "examples/deploy/sentinel/sentinel.conf")) {
		if strings.HasPrefix(span, "sentinel ") && strings.Contains(span, "-hostnames ") {
			lines = append(lines, span)
		}
	}
	require.Equal(t, "lines for a Sentinel", len(lines), 2)
	for n := range len(lines) + 1 {
		options := servers.SentinelOptions{Masters: []string{"locks"}, Config: lines[:n]}
		s := servers.StartSentinels(t, servers.Default, options)
		monitor := fmt.Sprint("SENTINEL MONITOR named localhost ", s.Groups[0].Servers[0].Port, " 2")
		err := runCommand(t, s.Servers[0], monitor).Err()
		require.Equal(t, fmt.Sprintf("with %q, the name is accepted (%v)", lines[:n], err), err == nil, n > 0)
		address := runCommand(t, s.Servers[0], "SENTINEL GET-MASTER-ADDR-BY-NAME named").String()
		require.Equal(t, fmt.Sprintf("with %q, the name is in %s", lines[:n], address),
			strings.Contains(address, "localhost"), n == len(lines))
	}
}
