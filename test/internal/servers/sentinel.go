package servers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/test/internal/loopback"
)

const (
	// failoverTimeout limits an attempt at a failover. Attempts are twice as far apart.
	failoverTimeout = 3 * time.Second

	// A master counts as down after downAfter while a test awaits its failover, and otherwise
	// after neverDown, so that a slow machine causes no failover.
	downAfter = 500 * time.Millisecond
	neverDown = time.Hour
)

// SentinelOptions say what three Sentinels, and the masters that they watch,
// demand.
type SentinelOptions struct {
	// Masters are the names under which Sentinel knows the masters, each a server
	// with replicas. Defaults to one, "leader".
	Masters []string

	// Replicas is the number of replicas of each master. Defaults to one.
	Replicas int

	// Master is how the masters and their replicas are run.
	Master Options

	// Hosts gives each master a second replica, so that the server and the Sentinel with
	// the same index form one of three hosts. See [Sentinels.Block]. It needs Users, both
	// in Master and for Sentinel.
	Hosts bool

	// Route, if set, returns the port through which the replicas and the Sentinels reach a first master.
	// [Group.Master] and the methods for a failover do not know that port.
	Route func(masterPort int) int

	// Config are further lines of each Sentinel's configuration file.
	Config []string

	// Password, Users and TLS are Sentinel's own, see [Options].
	Password string
	Users    []string
	TLS      *TLS
}

// Sentinels are three Sentinels and what they watch.
type Sentinels struct {
	Servers []*Server // the Sentinels themselves
	Groups  []*Group  // in the order of SentinelOptions.Masters

	options SentinelOptions
}

// Group is a master and its replicas; who is which changes with a failover.
type Group struct {
	Name    string
	Servers []*Server

	sentinels *Sentinels
	port      int // of the first master, as the others know it
}

// StartSentinels starts Sentinels that stop with the test. It returns when they
// know each other and every replica, so that a failover can happen, and
// the servers are past their grace period.
func StartSentinels(t testing.TB, kind Kind, options SentinelOptions) *Sentinels {
	t.Helper()
	Need(t, kind)
	s := &Sentinels{options: options}
	t.Cleanup(func() {
		if err := s.stop(); err != nil {
			t.Errorf("stopping Sentinel: %v", err)
		}
	})
	if len(options.Masters) == 0 {
		s.options.Masters = []string{"leader"}
	}
	if err := s.start(t.Context(), kind); err != nil {
		t.Fatal(err)
	}
	return s
}

// Addrs are the addresses that clients ask.
func (s *Sentinels) Addrs() []string {
	var addrs []string
	for _, server := range s.Servers {
		addrs = append(addrs, server.Addr)
	}
	return addrs
}

// Master is the server that a majority of the Sentinels name.
func (g *Group) Master(t testing.TB) *Server {
	t.Helper()
	votes := map[string]int{}
	for _, sentinel := range g.sentinels.Servers {
		if addr, err := g.ask(t.Context(), sentinel); err == nil {
			votes[addr]++
		}
	}
	for _, server := range g.Servers {
		if votes[server.Addr] > len(g.sentinels.Servers)/2 {
			return server
		}
	}
	t.Fatalf("the Sentinels do not agree on %s: %v", g.Name, votes)
	return nil
}

// Failover makes Sentinel promote the replica and returns when it is the master.
// Sentinel gives a failover up that is not done in time, and has to be told again.
func (g *Group) Failover(t testing.TB) {
	t.Helper()
	old := g.Master(t)
	var told time.Time
	g.await(t, old, func(ctx context.Context) error {
		if time.Since(told) < 2*failoverTimeout {
			return nil
		}
		if addr, err := g.ask(ctx, g.sentinels.Servers[0]); err != nil || addr != old.Addr {
			return err // a second request would undo the failover
		}
		// Sentinel refuses while its view of the replica is not recent.
		if err := g.sentinels.Servers[0].Client.Do(ctx, "SENTINEL", "FAILOVER", g.Name).Err(); err != nil {
			return err
		}
		told = time.Now()
		return nil
	})
}

// AwaitFailover returns when all Sentinels name another master than old and it
// has taken up its role. It is for a test that has paused or killed old.
func (g *Group) AwaitFailover(t testing.TB, old *Server) {
	t.Helper()
	g.setDownAfter(t, downAfter)
	g.await(t, old, func(context.Context) error { return nil })
	g.setDownAfter(t, neverDown)
}

// AwaitRefresh returns when each Sentinel has read the master's list of replicas since the call.
func (g *Group) AwaitRefresh(t testing.TB) {
	t.Helper()
	start := time.Now()
	for _, sentinel := range g.sentinels.Servers {
		sentinel.must(t, func(ctx context.Context) error {
			return await(ctx, func(ctx context.Context) error {
				elapsed := time.Since(start)
				master := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", g.Name)
				if err := sentinel.Client.Process(ctx, master); err != nil {
					return err
				}
				age, err := time.ParseDuration(master.Val()["info-refresh"] + "ms")
				if err == nil && age > elapsed/2 { // a reply may have been on its way at the start
					err = fmt.Errorf("its INFO of the master is %v old", age)
				}
				return err
			})
		})
	}
}

func (g *Group) setDownAfter(t testing.TB, d time.Duration) {
	t.Helper()
	for _, sentinel := range g.sentinels.Servers {
		err := sentinel.Client.Do(t.Context(), "SENTINEL", "SET", g.Name, "down-after-milliseconds", d.Milliseconds()).Err()
		if err != nil {
			t.Fatalf("SENTINEL SET on %s: %v", sentinel.Addr, err)
		}
	}
}

func (g *Group) await(t testing.TB, old *Server, tell func(context.Context) error) {
	t.Helper()
	err := await(t.Context(), func(ctx context.Context) error {
		if err := tell(ctx); err != nil {
			return err
		}
		for _, sentinel := range g.sentinels.Servers {
			addr, err := g.ask(ctx, sentinel)
			if err != nil {
				return err
			}
			if addr == old.Addr {
				return fmt.Errorf("%s is still the master for Sentinel %s", addr, sentinel.Addr)
			}
		}
		promoted := func(server *Server) bool {
			return server != old && infoHas(ctx, server, "replication", "role:master") == nil
		}
		if !slices.ContainsFunc(g.Servers, promoted) {
			return errors.New("no replica has become a master")
		}
		return nil
	})
	if err != nil {
		t.Fatalf("no failover of %s: %v", g.Name, err)
	}
}

func (g *Group) ask(ctx context.Context, sentinel *Server) (string, error) {
	addr, err := sentinel.Client.Do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", g.Name).StringSlice()
	if err != nil {
		return "", err
	}
	return strings.Join(addr, ":"), nil
}

func (s *Sentinels) start(ctx context.Context, kind Kind) error {
	for _, name := range s.options.Masters {
		s.Groups = append(s.Groups, &Group{Name: name, sentinels: s})
	}
	ports := make([]int, len(s.Groups))
	for i := range ports {
		ports[i] = loopback.Port()
		s.Groups[i].port = ports[i]
		if s.options.Route != nil {
			s.Groups[i].port = s.options.Route(ports[i])
		}
	}
	// Masters first, then replicas: one process starts beside the other.
	watched, err := startAll((1+s.replicas())*len(s.Groups), func(i int) (*Server, error) {
		group, host := i%len(ports), i/len(ports)
		port := ports[group]
		options := s.options.Master.replicated()
		if s.options.Hosts {
			options = options.onHost(host, "masteruser")
		}
		if host > 0 {
			options.Config = append(options.Config, fmt.Sprintf("replicaof %s %d", loopback.Host, s.Groups[group].port))
			port = loopback.Port()
		}
		return start(ctx, kind, options, port)
	})
	if err != nil {
		return err
	}
	for i, server := range watched {
		group := s.Groups[i%len(ports)]
		group.Servers = append(group.Servers, server)
	}
	if err := await(ctx, s.replicasFollow); err != nil {
		return err
	}
	s.Servers, err = startAll(3, func(host int) (*Server, error) {
		return start(ctx, kind, s.sentinelOptions(host), loopback.Port())
	})
	if err != nil {
		return err
	}
	if err := s.tune(ctx); err != nil {
		return err
	}
	for _, server := range watched {
		if err := server.awaitAge(ctx); err != nil {
			return err
		}
	}
	return await(ctx, s.everyoneKnown)
}

// tune makes the Sentinels look around more often: by default they ask a server
// every ten seconds what it is. They must not hurry too much: a Sentinel that has
// not heard of a failover for four publish periods undoes it, and a promotion
// takes up to a second. A replica whose last word about itself is older than five
// ping periods is not promoted, and it is asked once a second at the least.
func (s *Sentinels) tune(ctx context.Context) error {
	for _, sentinel := range s.Servers {
		err := sentinel.Client.Do(ctx, "SENTINEL", "DEBUG",
			"INFO-PERIOD", 200, "PING-PERIOD", 400, "PUBLISH-PERIOD", 750,
			"TILT-TRIGGER", neverDown.Milliseconds(), // by default, a stall of 2s suspends Sentinel for 30s
		).Err()
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Sentinels) replicasFollow(ctx context.Context) error {
	for _, group := range s.Groups {
		for _, replica := range group.Servers[1:] {
			if err := checkOnline(ctx, group.Servers[0], replica); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Sentinels) everyoneKnown(ctx context.Context) error {
	for _, sentinel := range s.Servers {
		for _, group := range s.Groups {
			err := infoHas(ctx, sentinel, "sentinel", fmt.Sprintf(
				"name=%s,status=ok,address=%s,slaves=%d,sentinels=3", group.Name, loopback.Addr(group.port), s.replicas()))
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Sentinels) stop() error {
	all := slices.Clone(s.Servers)
	for _, group := range s.Groups {
		all = append(all, group.Servers...)
	}
	return stopAll(all)
}

// await repeats check until it succeeds or patience ends. It then returns the last two errors, because the
// deadline may have interrupted the last check, and only the one before it names the unmet condition.
func await(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var previous error
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(previous, err)
		case <-time.After(20 * time.Millisecond):
		}
		previous = err
	}
}

func infoHas(ctx context.Context, server *Server, section, want string) error {
	info, err := server.Client.Info(ctx, section).Result()
	if err == nil && !strings.Contains(info, want) {
		err = fmt.Errorf("%s has no %s in\n%s", server.Addr, want, info)
	}
	return err
}
