package direct

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/link"
)

// Subscriptions and scans must not delay the pipelined connection. Each gets a connection of its own,
// which a go-redis client operates.

// ForEachMaster implements [link.Transport].
func (d *Transport) ForEachMaster(ctx context.Context, f func(redis.UniversalClient) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	address, err := d.resolve(ctx)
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
func (d *Transport) subscriberClient(ctx context.Context) (redis.UniversalClient, error) {
	d.mu.Lock()
	current := d.conn
	d.mu.UnlockAndRun()
	if current == nil {
		return nil, link.ErrStale
	}
	return d.dialClient(ctx, current.server.Address, current.ctx.Done())
}

// dialClient returns a client with one connection, which lasts until ctx is done or stop is closed.
// go-redis does not dial itself, because its pool would cache and log each failure.
func (d *Transport) dialClient(
	ctx context.Context, address string, stop <-chan struct{},
) (redis.UniversalClient, error) {
	connecting, cancel := context.WithTimeout(ctx, d.cfg.ConnectTimeout)
	defer cancel()
	socket, err := d.cfg.Dial(connecting, address, link.HostOf(address))
	if err != nil {
		return nil, d.cfg.Explain(err)
	}
	username, password, err := d.cfg.Login(connecting)
	if err != nil {
		_ = socket.Close()
		return nil, d.cfg.Explain(err)
	}
	client := redis.NewClient(&redis.Options{
		Addr: address, Username: username, Password: password, DB: d.cfg.DB,
		Dialer:                   func(context.Context, string, string) (net.Conn, error) { return &lentConn{socket}, nil },
		OnConnect:                d.cfg.SetClientName,
		Protocol:                 2,
		DisableIdentity:          true, // saves a round trip
		MaxRetries:               -1,
		ContextTimeoutEnabled:    true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	d.mu.Lock()
	defer d.mu.UnlockAndRun()
	if d.ctx.Err() != nil { // Close no longer waits for new tasks
		return nil, errors.Join(link.ErrClosed, socket.Close(), client.Close())
	}
	d.Go(func() {
		select {
		case <-ctx.Done():
		case <-stop:
		}
		_ = socket.Close()
		_ = client.Close()
	})
	return client, nil
}

// lentConn is a socket that go-redis uses but does not close.
type lentConn struct{ net.Conn }

func (*lentConn) Close() error { return nil }
