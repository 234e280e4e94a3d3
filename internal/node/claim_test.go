package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// A model is one claim, its server, and the successive connections between them. The server may still
// execute what an old connection has sent, until a new connection sets the barrier.
type model struct {
	*rand.Rand
	claim claim
	conns []*connection
	up    bool
	key   string // "", "ours" or "theirs"
	trace []string
}

// A connection has the commands sent on it, and counts those that were executed and whose reply was read.
type connection struct {
	sent     []sentCommand
	executed int
	read     int
}

type sentCommand struct {
	kind   opKind
	number uint16
	left   bool // of an acquire: a key of ours is its own
	vote   Vote
}

func (m *model) logf(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) last() *connection { return m.conns[len(m.conns)-1] }

// send is what a node kind for a claim.
func (m *model) send(kind opKind) {
	m.claim.ended = kind == opRelease
	number := m.claim.send(kind)
	m.last().sent = append(m.last().sent, sentCommand{kind: kind, number: number, left: m.claim.existed})
	m.logf("send %d (%d)", kind, number)
}

func (m *model) connect() {
	m.logf("connect")
	m.conns = []*connection{{}} // the server has dropped the older ones
	m.up = true
	if m.claim.pending() {
		m.send(opRelease)
	}
}

func (m *model) lose() {
	m.logf("lose the connection")
	m.up = false
	for _, c := range m.last().sent[m.last().read:] {
		m.claim.apply(c.kind, c.number, outcome{vote: Failed, unknown: true})
	}
}

// execute makes the server execute the next command of a random connection.
func (m *model) execute() {
	c := m.conns[m.IntN(len(m.conns))]
	if c.executed == len(c.sent) {
		return
	}
	cmd := &c.sent[c.executed]
	c.executed++
	cmd.vote = No
	switch {
	case m.IntN(8) == 0:
		cmd.vote = Failed // an error: nothing is done
	case cmd.kind == opAcquire && (m.key == "" || m.key == "ours" && cmd.left):
		m.key, cmd.vote = "ours", Yes
	case cmd.kind == opRelease && m.key == "ours":
		m.key, cmd.vote = "", Yes
	}
	m.logf("execute %d (%d): %d, the key is %q", cmd.kind, cmd.number, cmd.vote, m.key)
}

func (m *model) readReply() {
	c := m.last()
	if !m.up || c.read == c.executed {
		return
	}
	cmd := c.sent[c.read]
	c.read++
	m.claim.apply(cmd.kind, cmd.number, outcome{vote: cmd.vote, settles: true})
	m.logf("read the reply to %d (%d): phase %d", cmd.kind, cmd.number, m.claim.state)
}

// step applies one random event.
func (m *model) step() {
	switch m.IntN(10) {
	case 0:
		if m.up {
			m.lose()
		} else {
			m.connect()
		}
	case 1, 2:
		if m.up && !m.claim.ended && m.claim.state != acquiring && m.claim.state != held {
			m.send(opAcquire)
		}
	case 3, 4:
		if m.up && m.claim.state != absent {
			m.send(opRelease)
		}
	case 5:
		m.key = map[string]string{"": "theirs", "theirs": "", "ours": "ours"}[m.key]
	case 6, 7:
		m.execute()
	default:
		m.readReply()
	}
}

// violation describes the invariant that is broken, if there is one.
func (m *model) violation() string {
	waiting := func(c *connection) bool {
		return slices.ContainsFunc(c.sent[c.executed:], func(c sentCommand) bool { return c.kind == opAcquire })
	}
	switch {
	case m.claim.state == held && m.key != "ours":
		return "the claim is held, and its key was deleted by a late release"
	case m.claim.state == absent && m.key == "ours":
		return "the claim is absent, and the node still has its key"
	case m.claim.state == absent && slices.ContainsFunc(m.conns, waiting):
		return "the claim is absent, and an acquire may still be executed"
	}
	return ""
}

// In random interleavings, a claim is held only while the server has its key, and absent only when the
// server neither has the key nor can still execute an acquire.
func TestClaim_Invariants(t *testing.T) {
	t.Parallel()
	timesHeld := 0
	for seed := range uint64(8_000) {
		m := &model{Rand: rand.New(rand.NewPCG(seed, 1))}
		m.connect()
		for range 40 {
			m.step()
			if violation := m.violation(); violation != "" {
				t.Fatalf("seed %d: %s\n%v", seed, violation, m.trace)
			}
			if m.claim.state == held {
				timesHeld++
			}
		}
	}
	if timesHeld == 0 {
		t.Error("no claim was ever held")
	}
}
