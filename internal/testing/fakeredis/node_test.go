package fakeredis

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// faults are what can happen to a SET.
var faults = []struct {
	name       string
	begin, end func(n *Node)

	// What the client reads, and whether the SET was executed, while the fault
	// lasts, and after it. A client that has left meanwhile changes nothing.
	reads, readsLater string
	done, doneLater   bool
}{
	{"none", nothing, nothing, "+OK", "", true, true},
	{"pause", (*Node).Pause, (*Node).Resume, "", "+OK", false, true},
	{"kill", (*Node).Pause, (*Node).Start, "", "reset", false, false},
	{"stall", with((*Node).Stall, true), with((*Node).Stall, false), "", "+OK", false, true},
	{"loss", with((*Node).Blackhole, true), with((*Node).Blackhole, false), "", "", false, false},
	{"loss of replies", with((*Node).DropReplies, true), with((*Node).DropReplies, false), "", "", true, true},
	{"long way there", func(n *Node) { n.SetDelay(2*time.Minute, 0) }, wait, "", "+OK", false, true},
	{"long way back", func(n *Node) { n.SetDelay(0, 2*time.Minute) }, wait, "", "+OK", true, true},
	{"delay", with(onSET, Action{Delay: 2 * time.Minute}), wait, "", "+OK", false, true},
	{"command dropped", with(onSET, Action{Drop: true}), nothing, "", "", false, false},
	{"reply dropped", with(onSET, Action{DropReply: true}), nothing, "", "", true, true},
	{"cut", with(onSET, Action{Cut: true}), nothing, "reset", "reset", false, false},
	{"reply cut", with(onSET, Action{CutReply: true, CutAt: 2}), nothing, "+O reset", "reset", true, true},
	{"other reply", with(onSET, Action{Reply: "-LOADING\r\n"}), nothing, "-LOADING", "", false, false},
	{"error", func(n *Node) { n.FailWith("set", "OOM") }, nothing, "-OOM", "", false, false},
	{"idle timeout", with((*Node).SetIdleTimeout, time.Second), nothing, "+OK closed", "closed", true, true},
	{"end of all clients", (*Node).Pause, func(n *Node) { n.KillClients(); n.Resume() }, "", "closed", false, false},
}

func nothing(*Node) {}

func with[T any](f func(*Node, T), value T) func(*Node) { return func(n *Node) { f(n, value) } }

func wait(*Node) { faketime.Advance(time.Minute) }

func onSET(n *Node, a Action) {
	n.OnCommand(func(c Command) Action {
		if c.Name == "SET" {
			return a
		}
		return Action{}
	})
}

// Each fault has the same effect on a command whether or not its client disconnects.
func TestNode_Faults(t *testing.T) {
	for _, fault := range faults {
		for _, leaves := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, leaves=%t", fault.name, leaves), func(t *testing.T) {
				bubble(t, func(t *testing.T, n *Node) {
					c := connect(t, n)
					fault.begin(n)
					c.send("SET", "k", "v")
					if leaves {
						_ = c.Close()
						faketime.Advance(time.Minute)
					} else {
						require.Equal(t, "reads", c.reads(time.Minute), fault.reads)
					}
					require.Equal(t, "executed", n.Exists("k"), fault.done)
					fault.end(n)
					if !leaves {
						require.Equal(t, "reads later", c.reads(time.Minute), fault.readsLater)
					}
					synctest.Wait()
					require.Equal(t, "executed later", n.Exists("k"), fault.doneLater)
				})
			})
		}
	}
}

// CLIENT KILL discards the pending commands of the killed connection.
func TestNode_ClientKill(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		old, c := connect(t, n), connect(t, n)
		n.Pause()
		c.send("CLIENT", "KILL", "ID", "1")
		old.send("SET", "k", "v")
		n.Resume()
		require.Equal(t, "killed", c.reads(time.Second), ":1")
		require.Equal(t, "executed", n.Exists("k"), false)
	})
}

// Closing a connection with unread replies resets it, which discards the commands in flight.
func TestNode_CloseWithUnreadReplies(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		c := connect(t, n)
		c.send("PING")
		synctest.Wait()
		n.SetDelay(time.Second, 0)
		c.send("SET", "k", "v")
		_ = c.Close()
		faketime.Advance(time.Minute)
		require.Equal(t, "executed", n.Exists("k"), false)
	})
}

// Keys expire by the clock of their node, which can jump and drift.
func TestNode_Clock(t *testing.T) {
	for name, tc := range map[string]struct {
		set  func(*Node)
		left time.Duration // of ten seconds, after four
	}{
		"in step":      {func(*Node) {}, 6 * time.Second},
		"jump forward": {with((*Node).AdvanceClock, time.Second), 5 * time.Second},
		"jump back":    {with((*Node).AdvanceClock, -time.Second), 7 * time.Second},
		"fast":         {with((*Node).SetClockRate, 1.5), 4 * time.Second},
		"slow":         {with((*Node).SetClockRate, 0.5), 8 * time.Second},
		"all jump":     {func(n *Node) { n.net.AdvanceClocks(time.Second) }, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, n *Node) {
				connect(t, n).send("SET", "k", "v", "PX", "10000")
				synctest.Wait()
				tc.set(n)
				faketime.Advance(4 * time.Second)
				require.Equal(t, "left", n.PTTL("k"), tc.left)
				faketime.Advance(2 * tc.left)
				require.Equal(t, "there after its end", n.Exists("k"), false)
			})
		})
	}
}

// A demoted node rejects scripts that write until it is a master again.
func TestNode_Demote(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		c := connect(t, n)
		n.Demote()
		for _, want := range []string{readOnly + " script: f, on @user_script:1.", ":0"} {
			c.send("EVAL", "return redis.call('DEL', 'k')", "0")
			require.Equal(t, "reads", c.reads(time.Second), want)
			n.SetRole("master")
		}
	})
}

// A denied INFO also fails inside the library's scripts, which the node runs itself.
func TestNode_DenyInScript(t *testing.T) {
	for name, deny := range map[string]func(*Node){
		"Deny":   func(n *Node) { n.Deny("info") },
		"SetACL": func(n *Node) { n.SetACL("+eval", "~*") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, n *Node) {
				c := connect(t, n)
				for _, denied := range []bool{false, true} {
					c.send("EVAL", scripts.Identify, "1", "k")
					reply := c.reads(time.Second)
					require.Equal(t, "run_id in "+reply, strings.Contains(reply, "run_id:"), !denied)
					require.Equal(t, "NOPERM in "+reply, strings.Contains(reply, "NOPERM"), denied)
					deny(n)
				}
			})
		})
	}
}

// A mute node counts its subscribers as receivers, but delivers no messages.
func TestNode_Mute(t *testing.T) {
	bubble(t, func(t *testing.T, n *Node) {
		c := connect(t, n)
		c.send("SUBSCRIBE", "news")
		c.reads(time.Second)
		n.SetMute(true)
		require.Equal(t, "receivers", n.Do("PUBLISH", "news", "x"), ":1\r\n")
		require.Equal(t, "reads", c.reads(time.Second), "")
		n.SetMute(false)
		n.Do("PUBLISH", "news", "x")
		require.Equal(t, "reads", c.reads(time.Second), "*3 $7 message $4 news $1 x")
	})
}
