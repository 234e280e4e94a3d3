package direct

import (
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// Some questions about an address need another connection than the transport's own.

// checkBalancer runs the [link.BalancerCheck] for a new connection. early, if not nil, is its first witness.
func (d *Transport) checkBalancer(
	ctx context.Context, server *link.Server, handshake time.Duration, login login, early link.Witnesses,
) error {
	return d.balancer.Run(ctx, server, handshake, func(ctx context.Context) link.Witnesses {
		witness := early
		early = nil
		if witness == nil {
			witness = d.summon(ctx, login)
		}
		return witness
	})
}

// summon starts one witness for a [link.BalancerCheck].
func (d *Transport) summon(ctx context.Context, login login) link.Witnesses {
	witness := make(link.Witnesses, 1)
	d.Go(func() { witness <- d.currentMaster(ctx, login) })
	return witness
}

// currentMaster returns the run_id of the master that a new connection reaches, or "".
func (d *Transport) currentMaster(ctx context.Context, login login) string {
	return link.MasterID(d.execAside(ctx, d.cfg.Address, login, link.WitnessCommands...))
}

// closesOnHello reports whether the server replies to PING, but disconnects when asked what it is.
func (d *Transport) closesOnHello(ctx context.Context, address string, login login) bool {
	if _, err := d.execAside(ctx, address, login); err != nil {
		return false
	}
	_, err := d.execAside(ctx, address, login, helloCommand, link.InfoServerCommand)
	return link.IsDisconnect(err)
}

// execAside sends commands in one round trip, on a connection of their own.
func (d *Transport) execAside(
	ctx context.Context, address string, login login, commands ...[]string,
) ([]link.Reply, error) {
	socket, err := d.cfg.Dial(ctx, address, link.HostOf(address))
	if err != nil {
		return nil, err
	}
	defer func() { _ = socket.Close() }()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	prefix, err := login()
	if err != nil {
		return nil, err
	}
	replies, err := (&conn{Conn: socket}).exec(slices.Concat(prefix, commands)...)
	if err != nil {
		return nil, err
	}
	return replies[len(prefix):], loginError(replies[:len(prefix)])
}

// distinct returns a dialer that refuses the connection that dial has returned before. A Dialer that has
// only one may return it again, and it must be left to its first user.
func distinct(dial link.Dialer) link.Dialer {
	var previous atomic.Pointer[net.Conn]
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		socket, err := dial(ctx, network, address)
		if err != nil || !reflect.ValueOf(socket).Comparable() {
			return socket, err
		}
		if last := previous.Swap(&socket); last != nil && *last == socket && socket != nil {
			return nil, errors.New("the Dialer returned a connection that is in use")
		}
		return socket, nil
	}
}
