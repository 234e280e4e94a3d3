package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

// withNode calls f with a manager that has the settings of cfg, but only the node n. All connections
// come from such a manager, so that they succeed exactly if the library's do.
func withNode(ctx context.Context, cfg redlock.Config, n redlock.Node, f func(*redlock.Manager) error) error {
	cfg.Nodes = []redlock.Node{n}
	cfg.Attempts = 0
	m, err := redlock.New(cfg, redlock.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	defer func() { _ = m.Close(ctx) }()
	return f(m)
}

// send runs commands on the one server of n, which need not be a master. Each has its own result, which stays empty
// if the server cannot be reached.
func send(ctx context.Context, n redlock.Node, commands ...redis.Cmder) {
	ctx, cancel := context.WithTimeout(ctx, 2*timeout(n)) // ForEachMaster connects twice
	defer cancel()
	_ = withNode(ctx, redlock.Config{}, n, func(m *redlock.Manager) error {
		return m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error {
			for _, command := range commands {
				_ = client.Process(ctx, command)
			}
			return nil
		})
	})
}

// observeMasters observes the servers that store the locks of m, whose only node is n. For those that
// it cannot find, it returns one server with the error.
func observeMasters(ctx context.Context, m *redlock.Manager, cfg redlock.Config, n redlock.Node) []server {
	var mu sync.Mutex
	var masters []server // guarded by mu
	err := m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error {
		s := observe(ctx, cfg, n, client)
		mu.Lock()
		defer mu.Unlock()
		masters = append(masters, s)
		return s.err
	})
	mu.Lock()
	defer mu.Unlock()
	for i := range masters {
		masters[i].member = len(masters) > 1
	}
	explained := slices.ContainsFunc(masters, func(s server) bool { return s.err != nil })
	if len(masters) == 0 || err != nil && !explained {
		masters = append(masters, server{err: cmp.Or(err, errors.New("the cluster serves no slots"))})
	}
	if len(masters) == 1 && masters[0].err != nil { // the library knows which setting is the cause
		masters[0].err = cmp.Or(m.Ping(ctx), masters[0].err)
	}
	return slices.SortedFunc(slices.Values(masters), func(a, b server) int { return cmp.Compare(a.address, b.address) })
}

// checkSentinels returns an error unless each Sentinel of n, taken alone, leads to master.
func checkSentinels(ctx context.Context, n redlock.Node, master string) error {
	problems := make([]error, len(n.Sentinels))
	var probes sync.WaitGroup
	for i, address := range n.Sentinels {
		alone := n
		alone.Sentinels = []string{address}
		probes.Go(func() {
			err := withNode(ctx, redlock.Config{}, alone, func(m *redlock.Manager) error {
				return m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error {
					if addressOf(client) != master {
						return errors.New("the Sentinels report different masters")
					}
					return nil
				})
			})
			problems[i] = nameSentinel(err, n.Master, address)
		})
	}
	probes.Wait()
	return cmp.Or(problems...)
}

// nameSentinel rewords the error of a manager that knows only the Sentinel at address, and so speaks as if all had
// failed.
func nameSentinel(err error, master, address string) error {
	if err == nil {
		return nil
	}
	_, cause, found := strings.Cut(describe(err), fmt.Sprintf("no Sentinel reports the master %q: ", master))
	if !found {
		return err
	}
	return fmt.Errorf("the Sentinel %s does not report the master: %s", address, strings.TrimPrefix(cause, address+" "))
}
