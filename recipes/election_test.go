package recipes_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// campaign runs e until the test ends.
func campaign(t *testing.T, e *recipes.Election, lead job) {
	done := background(func() error { return e.Run(t.Context(), lead) })
	t.Cleanup(func() { require.ErrorIs(t, require.Receive(t, "the background call", done), context.Canceled) })
	faketime.Sleep(50 * time.Millisecond)
}

func errorsOf(e *recipes.Election) <-chan error {
	errs := make(chan error, 1000)
	e.OnError = func(err error) { errs <- err }
	return errs
}

// Resign passes the leadership on once the function has returned, and the process campaigns again.
func TestElection_Resign(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		a := recipes.NewElection(n.start(redlock.Config{Owner: "a"}).m, "leader")
		b := recipes.NewElection(n.start(redlock.Config{Owner: "b"}).m, "leader")
		wantLeader := func(owner string) {
			t.Helper()
			got, err := b.Leader(t.Context())
			require.NoError(t, err)
			require.Equal(t, "Leader", got, owner)
			require.Equal(t, "a.IsLeader", a.IsLeader(), owner == "a")
			require.Equal(t, "b.IsLeader", b.IsLeader(), owner == "b")
		}
		errs := errorsOf(a)
		a.Resign()
		require.ErrorIs(t, errOf(a.Leader(timeout(t, 0))), context.DeadlineExceeded)
		require.ErrorIs(t, errOf(a.Leader(t.Context())), recipes.ErrNoLeader)
		campaign(t, a, func(ctx context.Context, _ *redlock.Lock) error {
			<-ctx.Done()
			if t.Context().Err() == nil {
				if cause := context.Cause(ctx); !errors.Is(cause, recipes.ErrResigned) {
					t.Errorf("the cause of the term = %v, want ErrResigned", cause)
				}
				faketime.Sleep(12 * time.Second) // longer than the TTL
			}
			return ctx.Err()
		})
		campaign(t, b, work(time.Hour))
		a.Resign()
		faketime.Sleep(11 * time.Second)
		wantLeader("a")
		faketime.Sleep(time.Second + 2*roundTrip)
		wantLeader("b")
		faketime.Sleep(time.Second)
		b.Resign()
		faketime.Sleep(3 * roundTrip)
		wantLeader("a")
		require.Equal(t, "reported errors", len(errs), 0)
	})
}

// Two calls of Run on one Election are two candidates, so only one of their functions runs.
func TestElection_TwoRuns(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		e := recipes.NewElection(n.manager(), "leader")
		errs := errorsOf(e)
		started := make(chan struct{}, 2)
		for range 2 {
			campaign(t, e, func(ctx context.Context, lock *redlock.Lock) error {
				started <- struct{}{}
				return work(time.Hour)(ctx, lock)
			})
		}
		faketime.Sleep(time.Minute)
		require.Equal(t, "functions that have started", len(started), 1)
		require.Equal(t, "reported errors", len(errs), 0)
	})
}

// A leader that is cut off has Margin to stop, and is replaced within the TTL.
func TestElection_Partition(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		p := n.start(redlock.Config{Margin: 2 * time.Second})
		a := recipes.NewElection(p.m, "leader")
		b := recipes.NewElection(n.manager(), "leader")
		errs := errorsOf(a)
		campaign(t, a, work(time.Hour))
		campaign(t, b, work(time.Hour))
		n.each(func(node *fakeredis.Node) { p.host.Path(node).Blackhole(true) })
		ttl := timeout(t, 10*time.Second+5*roundTrip)
		require.ErrorIs(t, require.Receive(t, "OnError", errs), redlock.ErrExpired)
		faketime.Sleep(2 * time.Second)
		require.Equal(t, "a leader within the margin", a.IsLeader() || b.IsLeader(), false)
		<-ttl.Done()
		require.Equal(t, "b.IsLeader", b.IsLeader(), true)
	})
}

// A function that fails at once is reported and retried with a jittered backoff of up to two seconds.
func TestElection_Backoff(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		e := recipes.NewElection(n.manager(), "leader")
		errs := errorsOf(e)
		campaign(t, e, fail)
		delays := make(map[time.Duration]bool)
		for i := range 20 {
			start := time.Now()
			require.ErrorIs(t, require.Receive(t, "OnError", errs), errJob)
			if i > 5 {
				require.Between(t, "backoff", time.Since(start), time.Second, 2*time.Second+3*roundTrip)
				delays[time.Since(start)] = true
			}
		}
		require.Between(t, "distinct delays", len(delays), 10, 14)
	})
}

// A standby whose backoff is always negative retries after the usual delay, and takes over at once.
func TestElection_NegativeBackoff(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		leader := n.hold("leader")
		standby := recipes.NewElection(n.manager(), "leader", redlock.WithBackoff(func(int) time.Duration { return -1 }))
		campaign(t, standby, work(time.Hour))
		for range 60 {
			before := n.nodes[0].Received()
			faketime.Sleep(time.Second)
			require.Between(t, "requests in a second", n.nodes[0].Received()-before, 3, 20)
		}
		require.NoError(t, leader.Unlock(t.Context()))
		faketime.Sleep(2 * roundTrip)
		require.Equal(t, "IsLeader", standby.IsLeader(), true)
	})
}

// After a long term, a candidate campaigns again within 100ms, however often it has failed before.
func TestElection_BackoffReset(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		terms := make(chan struct{})
		e := recipes.NewElection(n.manager(), "leader")
		campaign(t, e, func(ctx context.Context, _ *redlock.Lock) error {
			select {
			case terms <- struct{}{}:
			case <-ctx.Done():
			}
			return errJob
		})
		for range 10 {
			require.Receive(t, "a short term", terms)
		}
		faketime.Sleep(time.Minute)
		require.Receive(t, "the long term", terms)
		start := time.Now()
		require.Receive(t, "the next term", terms)
		require.Between(t, "backoff", time.Since(start), 50*time.Millisecond, 100*time.Millisecond+3*roundTrip)
	})
}

// Run reports an outage or a failover, and leads after it.
func TestElection_Outage(t *testing.T) {
	faults := map[string]func(*fakeredis.Node){"down": (*fakeredis.Node).Kill, "replica": (*fakeredis.Node).Demote}
	simulateEach(t, faults, func(t *testing.T, n *network, fault func(*fakeredis.Node)) {
		n.each(fault)
		e := recipes.NewElection(n.manager(), "leader")
		errs := errorsOf(e)
		campaign(t, e, work(time.Hour))
		faketime.Sleep(20 * time.Second)
		require.ErrorIs(t, require.Receive(t, "OnError", errs), redlock.ErrNoQuorum)
		require.ErrorIs(t, errOf(e.Leader(t.Context())), redlock.ErrNoQuorum)
		n.each(func(node *fakeredis.Node) {
			node.SetRole("master")
			node.Start()
		})
		faketime.Sleep(8 * time.Second)
		require.Equal(t, "IsLeader", e.IsLeader(), true)
	})
}

// A server that refuses the restart guard's check because of its state has an outage, as it would without the guard.
// Its quarantine starts when that state ends, and Run leads after the quarantine.
func TestElection_GuardRefused(t *testing.T) {
	const (
		guard  = 10 * time.Second
		outage = 45 * time.Second // Run tolerates a node's ConfigError for 30 seconds
	)
	type refusal struct{ command, reply string } // the handshake needs none of these commands
	simulateEach(t, map[string]refusal{
		"OOM":         {"hset", "OOM command not allowed when used memory > 'maxmemory'."},
		"NOREPLICAS":  {"hset", "NOREPLICAS Not enough good replicas to write."},
		"MISCONF":     {"hset", "MISCONF Errors writing to the AOF file: No space left on device"},
		"READONLY":    {"hset", "READONLY You can't write against a read only replica."},
		"LOADING":     {"eval", "LOADING Redis is loading the dataset in memory"},
		"BUSY":        {"evalsha", "BUSY Redis is busy running a script."},
		"MASTERDOWN":  {"eval", "MASTERDOWN Link with MASTER is down"},
		"proxy":       {"evalsha", "upstream failure"},
		"quota":       {"evalsha", "ERR the subscription has exceeded its quota"},
		"max clients": {"eval", "ERR max number of clients reached"},
	}, func(t *testing.T, n *network, c refusal) {
		n.each(func(node *fakeredis.Node) { node.FailWith(c.command, c.reply) })
		m := n.start(redlock.Config{RestartGuard: guard}).m
		e := recipes.NewElection(m, "leader")
		errs := errorsOf(e)
		campaign(t, e, work(time.Hour))
		faketime.Sleep(outage)
		for _, err := range []error{
			m.Ping(t.Context()), errOf(m.TryLock(t.Context(), "a")), require.Receive(t, "OnError", errs),
		} {
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.ErrorContains(t, err, c.reply)
			require.Equal(t, "has a ConfigError", errors.As(err, new(*redlock.ConfigError)), false)
		}

		n.each(func(node *fakeredis.Node) { node.FailWith(c.command, "") })
		faketime.Sleep(guard)
		require.Equal(t, "IsLeader in the quarantine", e.IsLeader(), false)
		faketime.Sleep(4 * time.Second) // a probe at each end of the quarantine, and the longest backoff
		require.Equal(t, "IsLeader after the quarantine", e.IsLeader(), true)
	})
}

// The alert "internal error" of a TLS proxy is an outage. Run reports it, and leads after it.
func TestElection_TLSInternalError(t *testing.T) {
	const outage = 8 * time.Second
	issuer := httptest.NewTLSServer(nil) // only for its certificate
	issuer.Close()
	simulate(t, func(t *testing.T, n *network) {
		start := time.Now()
		proxy := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			if time.Since(start) < outage {
				return nil, errors.New("no certificate is loaded")
			}
			return &issuer.TLS.Certificates[0], nil
		}}
		m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{
			{Host: n.nodes[0].Address(), TLSConfig: &tls.Config{InsecureSkipVerify: true}, Dialer: n.tlsProxy(proxy)},
		}})
		require.NoError(t, err)
		t.Cleanup(func() { m.Close(t.Context()) })
		e := recipes.NewElection(m, "leader")
		errs := errorsOf(e)
		campaign(t, e, work(time.Hour))

		faketime.Sleep(outage + 3*time.Second) // a probe of the node, and the longest backoff
		require.Equal(t, "IsLeader", e.IsLeader(), true)
		require.ErrorContains(t, require.Receive(t, "OnError", errs), "no quorum", "tls: internal error")
	})
}

// tlsProxy returns a Dialer that reaches the nodes through a proxy that terminates TLS.
func (n *network) tlsProxy(config *tls.Config) func(context.Context, string, string) (net.Conn, error) {
	forward := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		node, err := n.net.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		ours, theirs := net.Pipe()
		client := tls.Server(theirs, config)
		go forward(node, client)
		go forward(client, node)
		return ours, nil
	}
}

// A misconfigured majority ends Run, and a misconfigured minority does not.
func TestElection_Misconfigured(t *testing.T) {
	simulateEach(t, map[string]func(*fakeredis.Node){
		"password":   func(node *fakeredis.Node) { node.SetPassword("secret") },
		"replica":    (*fakeredis.Node).Demote,
		"ACL":        func(node *fakeredis.Node) { node.Deny("set") },
		"wrong type": func(node *fakeredis.Node) { node.Do("HSET", "leader", "a", "b") },
	}, func(t *testing.T, n *network, fault func(*fakeredis.Node)) {
		run := func() error { return recipes.NewElection(n.manager(), "leader").Run(timeout(t, 45*time.Second), fail) }
		fault(n.nodes[0])
		n.nodes[1].Kill()
		require.Equal(t, "error", run(), context.DeadlineExceeded)
		n.nodes[1].Start()
		faketime.Sleep(time.Second) // the canceled attempt releases its key, which would make HSET fail
		fault(n.nodes[2])
		require.ErrorAs[*redlock.ConfigError](t, run())
	})
}

// Run waits for the function and releases the lock when it is canceled or its manager is closed.
func TestElection_Shutdown(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m := n.manager()
		e := recipes.NewElection(m, "leader")
		stopped := false
		require.ErrorIs(t, e.Run(timeout(t, time.Second), func(ctx context.Context, _ *redlock.Lock) error {
			<-ctx.Done()
			faketime.Sleep(time.Second)
			stopped = true
			return nil
		}), context.DeadlineExceeded)
		require.Equal(t, "stopped", stopped, true)
		n.wantKeys("")
		time.AfterFunc(time.Second, func() { m.Close(t.Context()) })
		require.ErrorIs(t, e.Run(timeout(t, time.Minute), work(time.Hour)), redlock.ErrClosed)
		n.wantKeys("")
	})
}

// Following another leader is no error, even if the manager limits its attempts.
func TestElection_Attempts(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		leader := n.hold("leader")
		e := recipes.NewElection(n.start(redlock.Config{Attempts: 1}).m, "leader")
		errs := errorsOf(e)
		campaign(t, e, work(time.Hour))
		faketime.Sleep(5 * time.Second)
		require.Equal(t, "IsLeader while another process leads", e.IsLeader(), false)
		require.NoError(t, leader.Unlock(t.Context()))
		faketime.Sleep(3 * roundTrip)
		require.Equal(t, "IsLeader", e.IsLeader(), true)
		require.Equal(t, "reported errors", len(errs), 0)
	})
}

// A standby sends two or three commands a second to its server, whatever the TTL.
func TestElection_StandbyCommands(t *testing.T) {
	const seconds = 100
	ttls := map[string]time.Duration{"default": 0, "long": time.Hour}
	simulateEach(t, ttls, func(t *testing.T, n *network, ttl time.Duration) {
		n.nodes = n.nodes[:1]
		measure := func() float64 {
			campaign(t, recipes.NewElection(n.start(redlock.Config{TTL: ttl}).m, "leader"), work(time.Hour))
			before := len(n.nodes[0].Commands())
			faketime.Sleep(seconds * time.Second)
			return float64(len(n.nodes[0].Commands())-before) / seconds
		}
		leader := measure()
		both := measure()
		require.Between(t, "commands a second", both-leader, 1, 3)
	})
}

// The context of a term is canceled as soon as the function returns, so that workers do not outlast it.
func TestElection_EarlyReturn(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		lasted := make(chan time.Duration, 10)
		campaign(t, recipes.NewElection(n.manager(), "leader"), func(ctx context.Context, _ *redlock.Lock) error {
			start := time.Now()
			context.AfterFunc(ctx, func() { lasted <- time.Since(start) })
			return nil
		})
		require.Equal(t, "time until the cancellation", require.Receive(t, "the cancellation", lasted), 0)
	})
}

// Invalid arguments end Run.
func TestElection_Invalid(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		m := n.manager()
		ctx := timeout(t, time.Minute)
		requirelock.ConfigError(t, recipes.NewElection(m, "leader").Run(ctx, nil), "lead")
		requirelock.ConfigError(t, recipes.NewElection(m, "").Run(ctx, fail), "resource")
		requirelock.ConfigError(t, recipes.NewElection(m, "leader", redlock.WithNoExpiry()).Run(ctx, fail), "auto_renew")
	})
}

// Run calls the leader's function as Manager.Do does.
func TestElection_Callback(t *testing.T) { testCallback(t, asLeader) }

// Sentinels that have forgotten the master are an outage. A name that has never worked ends Run.
func TestElection_EmptySentinels(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		master := n.nodes[0]
		node := redlock.Node{
			Sentinels: []string{"s1:26379", "s2:26379", "s3:26379"}, Master: fakeredis.MasterName, Dialer: n.net.DialContext,
		}
		var sentinels []*fakeredis.Sentinel
		for _, address := range node.Sentinels {
			sentinels = append(sentinels, n.net.StartSentinel(t, address, ""))
		}
		report := func(address string, epoch int) {
			for _, s := range sentinels {
				s.SetMaster(address, epoch)
				s.KillClients()
			}
			master.KillClients()
			faketime.Sleep(15 * time.Second)
		}
		m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{node}})
		require.NoError(t, err)
		t.Cleanup(func() { m.Close(t.Context()) })
		e := recipes.NewElection(m, "leader")
		requirelock.ConfigError(t, e.Run(timeout(t, 3*time.Second), fail), "nodes[0].master")

		report(master.Address(), 7)
		campaign(t, e, work(time.Hour))
		report("", 0)
		faketime.Sleep(time.Minute) // longer than a failover may take
		require.Equal(t, "IsLeader without a master", e.IsLeader(), false)
		report(master.Address(), 0)
		require.Equal(t, "IsLeader", e.IsLeader(), true)
	})
}

// A candidate that waits from one failover to the next does not take them for one that never ends.
func TestElection_TwoFailovers(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		leader := n.hold("leader")
		e := recipes.NewElection(n.manager(), "leader")
		errs := errorsOf(e)
		campaign(t, e, work(time.Hour))
		for range 2 {
			n.each((*fakeredis.Node).Demote)
			faketime.Sleep(6 * time.Second)
			n.each(func(node *fakeredis.Node) { node.SetRole("master") })
			faketime.Sleep(time.Minute)
			require.ErrorIs(t, require.Receive(t, "OnError", errs), redlock.ErrNoQuorum)
			for len(errs) > 0 {
				require.ErrorIs(t, <-errs, redlock.ErrNoQuorum)
			}
		}
		require.NoError(t, leader.Unlock(t.Context()))
		faketime.Sleep(10 * roundTrip)
		require.Equal(t, "IsLeader", e.IsLeader(), true)
	})
}

// Run keeps its backoff while half of the nodes are replicas and the others have a leader.
func TestElection_HalfInFailover(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.nodes = n.nodes[:2]
		n.hold("leader")
		n.each((*fakeredis.Node).Demote)
		campaign(t, recipes.NewElection(n.manager(), "leader"), fail)
		faketime.Sleep(5 * time.Second)
		n.nodes[0].SetRole("master")
		faketime.Sleep(5 * time.Second)
		before := n.nodes[0].Received()
		faketime.Sleep(10 * time.Second)
		require.Between(t, "requests in 10s", n.nodes[0].Received()-before, 1, 100)
	})
}
