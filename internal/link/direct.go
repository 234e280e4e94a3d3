package link

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// maxBytes bounds the commands that are not written yet.
const maxBytes = 16 << 20

// direct is a transport with one pipelined connection, which all callers share.
type direct struct {
	*supervisor
	subscriber *subscriber
	anyServer  bool   // the address may be load-balanced, as that of Sentinels may
	onCluster  func() // if set, takes over when the server is a member of a cluster

	// Only the supervisor's goroutine uses these.
	barrier  barrier
	balancer balancerCheck

	// mu guards these.
	conn      *conn // nil while not connected
	lingering int   // earlier connections that are still half open
}

func newDirect(cfg Config, handler Handler, mu *Mutex) *direct {
	d := new(direct)
	d.supervisor = newSupervisor(cfg, handler, mu, d.runSession)
	d.balancer = balancerCheck{tasks: &d.tasks, early: 1, witness: func(ctx context.Context) ([]Reply, error) {
		return d.execAside(ctx, d.cfg.Address, witnessCommands...)
	}}
	d.subscriber = newSubscriber(d.ctx, new(atomic.Bool), d.subscriberClient)
	return d
}

func (d *direct) SendLocked(c Command, mode WriteMode) error {
	switch {
	case d.ctx.Err() != nil:
		return errClosed
	case d.conn == nil:
		return d.holdLocked(c)
	}
	return d.conn.sendLocked(c, mode)
}

// query sends a plain command and passes its result to done, with the mutex held.
func (d *direct) query(done func(*Result), args ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.SendLocked(&query{args, done}, Background); err != nil {
		done(&Result{Err: err})
	}
}

func (d *direct) StatusLocked() Status {
	if d.conn == nil {
		return Status{}
	}
	return Status{Connected: true, WillWrite: len(d.conn.buffered) > 0}
}

func (d *direct) Subscribe(channels map[string]Notify) { d.subscriber.subscribe(channels) }

func (d *direct) Unsubscribe(channels []string) { d.subscriber.unsubscribe(channels) }

func (d *direct) Close() {
	d.stop()
	d.subscriber.wait()
	d.join()
	if d.cfg.Resolver != nil {
		d.cfg.Resolver.Close()
	}
}

// runSession implements supervisor.session.
func (d *direct) runSession() (worked bool, err error) {
	c, err := d.connect()
	if err != nil {
		return false, err
	}
	err = d.serve(c)
	return c.replied, err
}

// serve uses c until it ends, and returns the cause.
func (d *direct) serve(c *conn) error {
	d.attach(c)
	var watchers sync.WaitGroup
	watchers.Go(func() {
		d.handler.Up()
		c.monitor()
	})
	if d.cfg.Resolver != nil {
		watchers.Go(func() { c.end(d.cfg.Resolver.Watch(c.ctx, c.server.Address)) })
	} else if d.ownsName() {
		watchers.Go(func() { d.watchName(c) })
	}
	d.tasks.Go(c.writeLoop)
	c.end(c.readLoop())

	err := Sanitize(context.Cause(c.ctx))
	d.detach(c, err)
	watchers.Wait()
	d.tasks.Go(c.drainAndClose)
	d.handler.Disconnected(&c.server)
	return err
}

// attach makes c the current connection and sends the waiting commands on it.
func (d *direct) attach(c *conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conn = c
	if c.server.scripts == scriptsMissing {
		d.cfg.Scripts.loadAheadLocked(c)
	}
	d.resumeLocked(d)
}

// detach gives up c. The outcome of the commands in flight on it is unknown.
func (d *direct) detach(c *conn, cause error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conn = nil
	d.lingering++
	if len(c.inFlight) > 0 {
		d.barrier.add(c.server)
	}
	c.replicas.finish(cause)
	for _, sent := range c.inFlight {
		if sent.command != nil {
			sent.command.Done(&Result{Err: cause, Unknown: true})
		}
	}
	c.inFlight = nil
}

// doubtLocked returns what is known about the commands that got no reply.
func (d *direct) doubtLocked() doubt {
	return doubt{since: d.barrier.failed, underway: d.lingering > 0 && !d.barrier.failed.IsZero()}
}

func (d *direct) ForEachMaster(ctx context.Context, f func(redis.Cmdable) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	address, err := d.cfg.resolve(ctx)
	if err != nil {
		return err
	}
	client, err := d.dialClient(ctx, address, d.ctx.Done())
	if err != nil {
		return err
	}
	err = f(client)
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		<-ctx.Done() // the socket's deadline can fire first, and the caller must not blame the server
	}
	return err
}

// subscriberClient returns a client whose connection ends with the current one, so that
// subscriptions follow a failover.
func (d *direct) subscriberClient(ctx context.Context) (redis.UniversalClient, error) {
	d.mu.Lock()
	current := d.conn
	d.mu.Unlock()
	if current == nil {
		return nil, errStale
	}
	return d.dialClient(ctx, current.server.Address, current.ctx.Done())
}

// dialClient returns a client with one connection, which lasts until ctx is done or stop is closed.
func (d *direct) dialClient(ctx context.Context, address string, stop <-chan struct{}) (redis.UniversalClient, error) {
	connecting, cancel := context.WithTimeout(ctx, d.cfg.ConnectTimeout)
	defer cancel()
	socket, client, err := d.cfg.dialClient(connecting, address)
	if err != nil {
		return nil, d.cfg.explain(err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil { // Close no longer waits for new tasks
		return nil, errors.Join(errClosed, socket.Close(), client.Close())
	}
	d.tasks.Go(func() {
		select {
		case <-ctx.Done():
		case <-stop:
		}
		_ = socket.Close()
		_ = client.Close()
	})
	return client, nil
}
