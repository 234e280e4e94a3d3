package transport_test

import (
	"fmt"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A Dragonfly without memory grants no lock, although it replies nil to SET NX GET. Either INFO or HELLO
// identifies it, because an ACL may deny the other.
func TestDragonfly_OutOfMemory(t *testing.T) {
	t.Parallel()
	bulk := func(text string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text) }
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]map[string]string{
		"INFO":  {"INFO": bulk("# Server\r\nredis_version:7.4.0\r\ndragonfly_version:df-v1.30.0\r\n")},
		"HELLO": {"HELLO": "*4\r\n" + bulk("version") + bulk("7.4.0") + bulk("dragonfly_version") + bulk("df-v1.30.0")},
	}, func(t *testing.T, r *rig.Rig, replies map[string]string) {
		replies["SET"] = "$-1\r\n"
		server := r.Nodes[0]
		server.OnCommand(func(c fakeredis.Command) fakeredis.Action { return fakeredis.Action{Reply: replies[c.Name]} })
		server.FailWith("set", "ERR Out of memory") // in a script
		_, err := r.TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorContains(t, err, "Out of memory")

		server.FailWith("set", "")
		r.MustLock(r.Manager, "a")
		_, err = r.NewManager(redlock.Config{}).TryLock(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrTaken)
	})
}

// A server is not taken for Dragonfly because it has no run_id.
func TestDragonfly_OtherServer(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].SetRunID("")
		r.MustLock(r.Manager, "a")
		require.Equal(t, "SET commands", rig.CountCommands(r.Nodes[0], "SET"), 1)
	})
}
