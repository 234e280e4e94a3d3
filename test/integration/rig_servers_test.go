package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// pools has, for each kind, the five servers that tests share.
var pools = func() map[string]*servers.Pool {
	byKind := map[string]*servers.Pool{}
	for _, kind := range servers.All() {
		byKind[kind.Name] = servers.NewPool(kind, 5)
	}
	return byKind
}()

func closePools() (err error) {
	for _, pool := range pools {
		err = errors.Join(err, pool.Close())
	}
	return err
}

// shared returns n servers, at most five, that other tests use as well.
func shared(t testing.TB, n int) *quorum {
	t.Helper()
	return sharedOf(t, servers.Default, n)
}

func sharedOf(t testing.TB, kind servers.Kind, n int) *quorum {
	t.Helper()
	running, err := pools[kind.Name].Servers()
	require.NoError(t, err)
	return newQuorum(t, running[:n])
}

// own returns n servers that the test may stop, flush or reconfigure.
func own(t testing.TB, n int, options servers.Options) *quorum {
	t.Helper()
	return newQuorum(t, servers.StartN(t, servers.Default, n, options))
}

// onEachKind runs test in a parallel subtest for each of the kinds.
func onEachKind(t *testing.T, kinds []servers.Kind, test func(*testing.T, servers.Kind)) {
	t.Helper()
	for _, kind := range kinds {
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			test(t, kind)
		})
	}
}

// awaitInfo returns when the INFO of s contains want.
func awaitInfo(t *testing.T, s *servers.Server, want string) {
	t.Helper()
	require.Eventually(t, func() error {
		info, err := s.Client.Info(context.Background()).Result() // cleanup functions call it too
		if err == nil && !strings.Contains(info, want) {
			return fmt.Errorf("%s does not report %s:\n%s", s.Addr, want, info)
		}
		return err
	})
}

// absentMaster is the argument of REPLICAOF for a port of this process on which nothing listens.
var absentMaster = fmt.Sprint(loopback.Host, " ", loopback.Port())
