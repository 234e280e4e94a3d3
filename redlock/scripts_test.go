package redlock_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/redlock"
)

// Calls succeed after SCRIPT FLUSH.
func TestScripts_Flush(t *testing.T) {
	t.Parallel()
	bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig) {
		lock := r.mustLock(r.Manager, "a")
		each(r.nodes, (*fakeredis.Node).ScriptFlush)
		r.mustExtend(lock, time.Minute)
		each(r.nodes, (*fakeredis.Node).ScriptFlush)
		r.mustUnlock(lock)
		r.requireKeys("a", 0)
	})
}

// A flush between two scripts of a handshake does not make later managers skip loading them.
func TestScripts_FlushDuringLoad(t *testing.T) {
	t.Parallel()
	bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig) {
		node := r.nodes[0]
		node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
			if c.Name == "SCRIPT" && strings.HasPrefix(c.Args[1], "return 'redlock ") { // the marker
				node.ScriptFlush()
			}
			return a
		})
		r.connect()
		node.OnCommand(nil)
		node.Deny("eval")
		r.mustUnlock(r.mustLock(r.newManager(redlock.Config{}), "a"))
		r.requireKeys("a", 0)
	})
}

// The first lock of a manager sends under 1.5 kB to a server that has the scripts.
func TestScripts_NotSentAgain(t *testing.T) {
	t.Parallel()
	onBothTransports(t, 1, func(t *testing.T, r *rig) {
		r.mustUnlock(r.mustLock(r.Manager, "a"))
		var cfg redlock.Config
		if len(r.clients) > 0 {
			cfg.Nodes = []redlock.Node{redlock.Client(r.clients[0])}
		}
		before := r.commandCount()
		r.mustUnlock(r.mustLock(r.newManager(cfg), "a"))
		size := 0
		commands := r.nodes[0].Commands()[before:]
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
