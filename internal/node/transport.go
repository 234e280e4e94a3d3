package node

import (
	"context"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/link/direct"
	"github.com/redlock-go/redlock/internal/link/goredis"
)

// newTransport returns the transport for cfg. It does no I/O.
func newTransport(cfg link.Config, handler link.Handler, mu *link.Mutex) link.Transport {
	switch {
	case cfg.Client != nil || len(cfg.ClusterSeeds) > 0:
		return goredis.New(cfg, handler, mu)
	case cfg.Resolver == nil && cfg.Network == "tcp":
		t := &detecting{cfg: cfg, handler: handler, mu: mu}
		t.current = t.newDirect()
		return t
	}
	return direct.New(cfg, handler, mu)
}

// detecting is the transport for a plain address. It is direct, except while the server is a member
// of a cluster. Subscriptions do not carry over.
type detecting struct {
	cfg     link.Config
	handler link.Handler
	retired sync.WaitGroup // closes the earlier transports

	mu      *link.Mutex // guards the fields below
	current supervised
	closed  bool
}

// A supervised transport can hand its commands over to another.
type supervised interface {
	link.Transport
	StartLocked()
	HandOverLocked(to link.Transport)
}

func (t *detecting) newDirect() supervised {
	cfg := t.cfg
	cfg.HandOver = func() { t.handOver(t.newCluster) }
	return direct.New(cfg, t.handler, t.mu)
}

func (t *detecting) newCluster() supervised {
	cfg := t.cfg
	cfg.ClusterSeeds = []string{cfg.Address}
	cfg.HandOver = func() { t.handOver(t.newDirect) }
	return goredis.New(cfg, t.handler, t.mu)
}

// handOver passes the commands that wait in the current transport to a new one.
func (t *detecting) handOver(create func() supervised) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	old := t.current
	t.current = create()
	t.current.StartLocked()
	old.HandOverLocked(t.current)
	t.retired.Go(old.Close)
}

func (t *detecting) get() link.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current
}

func (t *detecting) SendLocked(c link.Command, mode link.WriteMode) error {
	return t.current.SendLocked(c, mode)
}

func (t *detecting) StatusLocked() link.Status                 { return t.current.StatusLocked() }
func (t *detecting) AnsweringLocked() bool                     { return t.current.AnsweringLocked() }
func (t *detecting) DropObsoleteLocked()                       { t.current.DropObsoleteLocked() }
func (t *detecting) Subscribe(channels map[string]link.Notify) { t.get().Subscribe(channels) }
func (t *detecting) Unsubscribe(channels []string)             { t.get().Unsubscribe(channels) }

func (t *detecting) ForEachMaster(ctx context.Context, f func(redis.Cmdable) error) error {
	return t.get().ForEachMaster(ctx, f)
}

func (t *detecting) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.get().Close()
	t.retired.Wait()
}
