package simulation_test

import (
	"context"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// simService is a group of processes that share a KeyPrefix.
type simService struct {
	prefix  string
	guard   time.Duration // RestartGuard of new processes
	maxTTL  time.Duration // the longest TTL that the nodes may accept
	safeTTL time.Duration // the longest TTL that they must accept throughout
}

// simProcess is a manager on its own host.
type simProcess struct {
	*redlock.Manager
	name    string
	service *simService
	guard   time.Duration
	pooled  bool // whether it uses redlock.Client nodes
	host    *fakeredis.Host
	paths   []simHealth // by node
}

// simCrashSlot is the index of the process that injectCrashes replaces.
const simCrashSlot = 0

func (s *simulation) startServices(rng simRand) {
	if !s.guarded {
		s.startService(&simService{maxTTL: simMaxTTL, safeTTL: simMaxTTL}, 3)
		return
	}
	processes := simPick(rng, 0, 2, 2, 2) // with none, only short-lived jobs see the nodes
	for _, prefix := range []string{"x:", "y:"} {
		guard := simPick(rng, 2*time.Second, simMaxTTL)
		service := &simService{prefix: prefix, guard: guard, maxTTL: guard, safeTTL: guard}
		s.admit(service)
		s.startService(service, processes)
	}
}

func (s *simulation) startService(service *simService, processes int) {
	s.services = append(s.services, service)
	for range processes {
		s.processes = append(s.processes, s.newProcess(service))
	}
}

func (s *simulation) newProcess(service *simService) *simProcess {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.started++
	p := &simProcess{
		name: fmt.Sprint("p", s.started), service: service, guard: service.guard,
		host: s.net.NewHost(), paths: make([]simHealth, len(s.nodes)),
		pooled: s.started%3 < s.clients,
	}
	cfg := redlock.Config{Owner: p.name, KeyPrefix: service.prefix, RestartGuard: p.guard, TTL: service.safeTTL}
	for i := range s.nodes {
		cfg.Nodes = append(cfg.Nodes, s.nodeConfigLocked(p, i))
	}
	m, err := redlock.New(cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	p.Manager = m
	s.logf("%s starts with prefix %q, guard %v, pooled %t", p.name, service.prefix, p.guard, p.pooled)
	return p
}

// nodeConfigLocked returns the configuration of node i for p.
func (s *simulation) nodeConfigLocked(p *simProcess, i int) redlock.Node {
	if !p.pooled {
		return redlock.Node{Host: fmt.Sprint("10.0.0.", i+1), Dialer: p.host.DialContext}
	}
	client := redis.NewClient(&redis.Options{
		Addr: rig.NodeAddress(i), Protocol: 2, Dialer: p.host.DialContext, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}, // it resolves names
	})
	s.pools = append(s.pools, client)
	return redlock.Client(simClient{client})
}

// simClient is a client whose subscriptions fail, so that waiters poll. A PubSub
// holds a mutex while it reconnects, and waiting for a mutex stops fake time.
type simClient struct{ *redis.Client }

func (c simClient) Subscribe(ctx context.Context, _ ...string) *redis.PubSub {
	pubsub := c.Client.Subscribe(ctx)
	_ = pubsub.Close()
	return pubsub
}

// closePools closes the go-redis clients after all processes have ended.
func (s *simulation) closePools() {
	for _, client := range s.pools {
		_ = client.Close()
	}
	faketime.Sleep(10 * time.Second) // go-redis does not wait for its background dials
}

// lacksBarrier reports whether p cannot kill its broken connections to n.
func (p *simProcess) lacksBarrier(n *simNode) bool { return p.pooled || n.noKill }

func (s *simulation) process(slot int) *simProcess {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.processes[slot]
}

// peer returns another long-lived process of p's service.
func (s *simulation) peer(rng simRand, p *simProcess) *simProcess {
	for {
		other := s.process(rng.IntN(len(s.processes)))
		if other != p && other.service == p.service {
			return other
		}
	}
}

// replace crashes the process in slot and starts its successor.
func (s *simulation) replace(slot int) {
	old := s.process(slot)
	next := s.newProcess(old.service)
	s.locked(func() { s.processes[slot] = next })
	s.logf("%s crashes", old.name)
	old.host.Crash()
	_ = old.Close(rig.CanceledContext(s.t)) // stops its goroutines; no release reaches a node
}
