package failure

import (
	"testing"
	"testing/synctest"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// Classify tells a wrong setting from a server that has the wrong role.
func TestClassify(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*fakeredis.Node)
		want  Class
	}{
		"password": {func(server *fakeredis.Node) { server.SetPassword("secret") }, Permanent},
		"ACL":      {func(server *fakeredis.Node) { server.Deny("set") }, Permanent},
		"replica":  {(*fakeredis.Node).Demote, Suspect},
		"down":     {(*fakeredis.Node).Kill, Transient},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := fakeredis.NewNet()
			c.fault(network.Start(t, "10.0.0.1:6379"))
			m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Dialer: network.DialContext}}})
			require.NoError(t, err)
			defer m.Close(t.Context())
			_, err = m.TryLock(t.Context(), "a")
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.Equal(t, "class for "+name, Classify(err), c.want)
		})
	}
}
