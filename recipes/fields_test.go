package recipes

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// ttlError recognizes each way in which a manager rejects a TTL, and no other invalid argument.
func TestFields_TTL(t *testing.T) {
	for name, c := range map[string]struct {
		cfg      redlock.Config
		option   redlock.LockOption
		rejected bool
	}{
		"restart guard":  {redlock.Config{RestartGuard: time.Minute}, redlock.WithTTL(time.Hour), true},
		"margin":         {redlock.Config{Margin: time.Second}, redlock.WithTTL(time.Second), true},
		"renew interval": {redlock.Config{RenewInterval: time.Second}, redlock.WithTTL(time.Second), true},
		"other argument": {redlock.Config{}, redlock.WithWait(-1), false},
	} {
		m, err := redlock.New(c.cfg)
		require.NoError(t, err)
		_, err = m.TryLock(t.Context(), "a", c.option, redlock.WithAutoRenew()) // fails before it connects
		require.ErrorAs[*redlock.ConfigError](t, err)
		_, rejected := ttlError(err)
		require.Equal(t, "ttlError for "+name, rejected, c.rejected)
	}
}

// namesNodeSetting tells a wrong setting from a server that has the wrong role.
func TestFields_NodeSetting(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*fakeredis.Node)
		want  bool
	}{
		"password": {func(server *fakeredis.Node) { server.SetPassword("secret") }, true},
		"ACL":      {func(server *fakeredis.Node) { server.Deny("set") }, true},
		"replica":  {(*fakeredis.Node).Demote, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := fakeredis.NewNet()
			c.fault(network.Start(t, "10.0.0.1:6379"))
			m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: network.DialContext}}})
			require.NoError(t, err)
			defer m.Close(t.Context())
			_, err = m.TryLock(t.Context(), "a")
			bad := require.ErrorAs[*redlock.ConfigError](t, err)
			require.Equal(t, "namesNodeSetting for "+name, namesNodeSetting(bad), c.want)
		})
	}
}
