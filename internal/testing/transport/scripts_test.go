package transport_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Calls succeed after SCRIPT FLUSH.
func TestScripts_Flush(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		rig.Each(r.Nodes, (*fakeredis.Node).ScriptFlush)
		r.MustExtend(lock, time.Minute)
		rig.Each(r.Nodes, (*fakeredis.Node).ScriptFlush)
		r.MustUnlock(lock)
		r.RequireKeys("a", 0)
	})
}

// A flush between two scripts of a handshake does not make later managers skip loading them.
func TestScripts_FlushDuringLoad(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		node := r.Nodes[0]
		node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "SCRIPT" && strings.HasPrefix(c.Args[1], "return 'redlock ") { // the marker
				node.ScriptFlush()
			}
			return a
		})
		r.Connect()
		node.OnCommand(nil)
		node.Deny("eval")
		r.MustUnlock(r.MustLock(r.NewManager(redlock.Config{}), "a"))
		r.RequireKeys("a", 0)
	})
}

// The first lock of a manager sends under 1.5 kB to a server that has the scripts.
func TestScripts_NotSentAgain(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 1, func(t *testing.T, r *rig.Rig) {
		r.MustUnlock(r.MustLock(r.Manager, "a"))
		var cfg redlock.Config
		if len(r.Clients) > 0 {
			cfg.Nodes = []redlock.Node{redlock.Client(r.Clients[0])}
		}
		before := r.CommandCount()
		r.MustUnlock(r.MustLock(r.NewManager(cfg), "a"))
		size := 0
		commands := r.Nodes[0].Commands()[before:]
		for _, c := range commands {
			size += len("*1\r\n")
			for _, arg := range append(c.Args, c.Name) {
				size += len(fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg))
			}
		}
		if size >= 1500 {
			t.Errorf("the first lock sent %d bytes, want less than 1500: %v", size, commands)
		}
	})
}
