package simulation_test

import (
	"slices"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/rig"
)

// simNode is a node and the record of what was done to it.
type simNode struct {
	*fakeredis.Node
	simHealth
	index     int
	clockRate float64
	noKill    bool                      // whether it denies CLIENT KILL
	restarted time.Time                 // when this incarnation started
	wiped     time.Time                 // when the node last lost its data
	admitted  map[*simService]bool      // whether Admit found this incarnation
	seen      map[*simService]time.Time // when a job first saw this incarnation
}

// simHealth is the fault state of a node or a path.
type simHealth struct {
	faulty bool
	healed time.Time
}

func (h simHealth) healthyFor(d time.Duration) bool { return !h.faulty && time.Since(h.healed) >= d }

// reaches reports whether p has had time to connect to n since the last fault.
// A quarantine may not begin until then.
func (p *simProcess) reaches(n *simNode) bool {
	settle := simReconnectTime + p.guard
	return n.healthyFor(settle) && p.paths[n.index].healthyFor(settle)
}

// token returns the token stored under key, without its fencing token.
func (n *simNode) token(key string) string {
	token, _, _ := strings.Cut(n.Get(key), "\x1f")
	return token
}

// remaining reports whether n has h, and for how long by its clock; negative means forever.
func (n *simNode) remaining(h *simHold) (left time.Duration, present bool) {
	if !h.reads {
		return n.PTTL(h.key), n.token(h.key) == h.Token()
	}
	left, present = rig.ReaderTTL(n.Node, h.key, h.Token())
	return min(left, n.PTTL(h.key)), present && n.Get(h.key) == rig.ReadersMarker
}

func (s *simulation) startNodes(rng simRand, count int) {
	for i := range count {
		n := &simNode{
			Node: s.net.Start(s.t, rig.NodeAddress(i)), index: i,
			admitted: make(map[*simService]bool), seen: make(map[*simService]time.Time),
			clockRate: 1 + 0.009*rng.Float64(), // within the default DriftFactor
		}
		n.SetClockRate(n.clockRate)
		if rng.chance(0.5) {
			s.logf("node %d denies CLIENT KILL", i)
			n.noKill = true
			n.Deny("client|kill") // commands on abandoned connections can still execute
		}
		n.OnCommand(s.traceCommands(n))
		s.nodes = append(s.nodes, n)
	}
}

func (s *simulation) traceCommands(n *simNode) func(fakeredis.Command) fakeredis.Action {
	return func(c fakeredis.Command) fakeredis.Action {
		if c.Name == "SET" || strings.HasPrefix(c.Name, "EVAL") {
			s.logf("  node %d conn %d: %s %.16q %q", n.index, c.Conn, c.Name, c.Args[0], c.Args[1:])
		}
		return fakeredis.Action{}
	}
}

// simNetwork is the network of a node or of a path.
type simNetwork interface {
	Stall(on bool)
	Blackhole(on bool)
	DropReplies(on bool)
	SetDelay(request, reply time.Duration)
}

// simFault is a fault that can be switched on and off.
type simFault struct {
	name string
	set  func(on bool)
}

func simNetworkFaults(rng simRand, network simNetwork) []simFault {
	request := rng.upTo(2 * time.Second)
	reply := rng.upTo(time.Second)
	delay := func(on bool) {
		if on {
			network.SetDelay(request, reply)
		} else {
			network.SetDelay(0, 0)
		}
	}
	return []simFault{
		{"stall", network.Stall}, {"blackhole", network.Blackhole}, {"lost replies", network.DropReplies},
		{"delay " + request.String() + "/" + reply.String(), delay},
	}
}

// inject starts a fault between client and node, and returns a function that ends it.
func (s *simulation) inject(f simFault, health *simHealth, client string, node int) (heal func()) {
	s.logf("fault %s-node %d: %s", client, node, f.name)
	s.locked(func() { health.faulty = true })
	f.set(true)
	return func() {
		s.logf("healed %s-node %d", client, node)
		f.set(false)
		s.locked(func() { *health = simHealth{healed: time.Now()} })
	}
}

// partition disturbs the paths from p to one node, or sometimes to any number.
func (s *simulation) partition(rng simRand, p *simProcess) (heal func()) {
	var heals []func()
	count := simPick(rng, 1, 1, 1+rng.IntN(len(s.nodes)))
	for _, i := range rng.Perm(len(s.nodes))[:count] {
		path := p.host.Path(s.nodes[i].Node)
		faults := append(simNetworkFaults(rng, path), simFault{"reject", path.Reject})
		heals = append(heals, s.inject(simPick(rng, faults...), &p.paths[i], p.name, i))
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}

func (s *simulation) injectPathFaults(rng simRand, slot int) {
	calm := simPick(rng, time.Second, 4*time.Second, simLength)
	for faketime.Sleep(rng.upTo(calm)); s.running(); faketime.Sleep(rng.upTo(calm)) {
		heal := s.partition(rng, s.process(slot))
		faketime.Sleep(rng.upTo(16 * time.Second))
		heal()
	}
}

func (s *simulation) injectCrashes(rng simRand) {
	for faketime.Sleep(rng.upTo(simLength)); s.running(); faketime.Sleep(rng.upTo(simLength)) {
		s.replace(simCrashSlot)
	}
}

func (s *simulation) injectNodeFaults(rng simRand) {
	rolling := simPick(rng, 0, 0.2, 1)
	for s.running() {
		if rng.chance(rolling) {
			s.rollingRestart(rng)
		} else {
			s.disturbMinority(rng)
		}
	}
}

// rollingRestart restarts the nodes one at a time, with their data.
func (s *simulation) rollingRestart(rng simRand) {
	for _, i := range rng.Perm(len(s.nodes)) {
		if !s.running() {
			return
		}
		s.stopNode(s.nodes[i])
		faketime.Sleep(simPick(rng, rng.upTo(simMaxTTL), simMaxTTL+time.Second))
		s.startNode(s.nodes[i])
		faketime.Sleep(rng.upTo(4 * time.Second))
	}
}

func (s *simulation) stopNode(n *simNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logf("node %d stops", n.index)
	n.faulty = true
	n.Kill()
}

// wipeNode deletes the data of a stopped node.
func (s *simulation) wipeNode(n *simNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logf("node %d loses its data", n.index)
	n.wiped = time.Now()
	n.FlushAll()
}

func (s *simulation) startNode(n *simNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logf("node %d starts", n.index)
	n.simHealth = simHealth{healed: time.Now()}
	n.restarted = time.Now()
	clear(n.admitted)
	clear(n.seen)
	n.Start()
}

func (s *simulation) disturbMinority(rng simRand) {
	var heals []func()
	for _, i := range rng.Perm(len(s.nodes))[:rng.IntN(s.quorum())] {
		heals = append(heals, s.disturbNode(rng, s.nodes[i]))
		faketime.Sleep(rng.upTo(time.Second))
	}
	faketime.Sleep(rng.upTo(16 * time.Second))
	for _, heal := range heals {
		heal()
		faketime.Sleep(rng.upTo(time.Second))
	}
}

func (s *simulation) disturbNode(rng simRand, n *simNode) (heal func()) {
	if rng.chance(0.15) {
		s.stopNode(n)
		return func() {
			faketime.Sleep(4 * time.Second) // calls that counted the node's vote have returned
			if s.canWipe(n) {
				s.wipeNode(n)
			}
			s.startNode(n)
		}
	}
	pause := simFault{"pause", func(on bool) {
		if on {
			n.Pause()
		} else {
			n.Resume()
		}
	}}
	flaky := s.flakyCommands(rng.fork(), n)
	faults := append(simNetworkFaults(rng, n), pause, flaky, flaky)
	return s.inject(simPick(rng, faults...), &n.simHealth, "all", n.index)
}

// flakyCommands flushes the script cache and cuts, drops or delays single commands.
func (s *simulation) flakyCommands(rng simRand, n *simNode) simFault {
	rate := simPick(rng, 0.1, 0.3, 0.8)
	pass := s.traceCommands(n)
	disturb := func(c fakeredis.Command) fakeredis.Action {
		action := pass(c)
		if rng.chance(rate) {
			late := fakeredis.Action{Delay: rng.upTo(4 * time.Second)}
			action = simPick(rng, []fakeredis.Action{
				{Cut: true}, {Drop: true}, {DropReply: true}, {CutReply: true, CutAt: rng.IntN(8)}, late, late,
			}...)
			s.logf("  node %d conn %d: %s gets %+v", n.index, c.Conn, c.Name, action)
		}
		return action
	}
	return simFault{"flaky commands", func(on bool) {
		if on {
			n.ScriptFlush()
			n.OnCommand(disturb)
		} else {
			n.OnCommand(pass)
		}
	}}
}

// canWipe reports whether every valid lock keeps a quorum without n until its
// validity ends. Without a restart guard, Redlock tolerates no other data loss.
func (s *simulation) canWipe(n *simNode) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(s.holds, func(h *simHold) bool {
		copies := 0
		for _, other := range s.nodes {
			left := other.PTTL(h.key)
			lasts := left == -1 || left-left/100 >= h.Remaining()
			if other != n && lasts && other.token(h.key) == h.Token() {
				copies++
			}
		}
		return h.Valid() && copies < s.quorum()
	})
}
