package direct

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/redlock-go/redlock/internal/link"
)

// An address must lead to one master, and keep leading to it. Only further connections can show that.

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

// distinct returns a dialer that refuses the connection that dial has just returned. A Dialer that has
// only one may return it again, and it must be left to its first user.
func (d *Transport) distinct(dial link.Dialer) link.Dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		socket, err := dial(ctx, network, address)
		if err != nil || !reflect.ValueOf(socket).Comparable() {
			return socket, err
		}
		if last := d.lastDialed.Swap(&socket); last != nil && *last == socket && socket != nil {
			return nil, errors.New("the Dialer returned a connection that is in use")
		}
		return socket, nil
	}
}

// A host name can move to another master while the old one stays a master and keeps its connections.
// New processes would then lock on one server, and running ones on the other. Nothing on the
// connection shows that, so the name is looked up again.

var errNameMoved = errors.New("the host name now leads to another master")

// ownsName reports whether the address has a host name that the transport resolves itself.
func (d *Transport) ownsName() bool {
	_, err := netip.ParseAddr(link.HostOf(d.cfg.Address))
	return err != nil && d.cfg.Network == "tcp" && d.cfg.Dialer == nil && !d.anyServer
}

// watchName ends c when new connections reach another master, and returns when c has ended or cannot
// be told from them. It dials only after the name's addresses have changed, which alone is no
// evidence: a proxy may have many, and list only some.
func (d *Transport) watchName(c *conn) {
	remote, isTCP := c.RemoteAddr().(*net.TCPAddr)
	if !isTCP || c.server.RunID == "" {
		return
	}
	known := []netip.Addr{remote.AddrPort().Addr()} // these lead to the server of c
	for {
		link.Sleep(c.ctx, link.CheckInterval, nil)
		if c.ctx.Err() != nil {
			return
		}
		current := d.lookUp(c.ctx)
		if len(current) == 0 || overlap(current, known) {
			continue
		}
		ctx, cancel := context.WithTimeout(c.ctx, d.cfg.ConnectTimeout)
		master := d.currentMaster(ctx, d.newLogin(ctx))
		cancel()
		switch master {
		case "": // keep a connection that works until there is a better one
		case c.server.RunID:
			known = append(known[:1], current...)
		default:
			c.end(errNameMoved)
		}
	}
}

// lookUp returns the addresses of the host name, or none if that fails.
func (d *Transport) lookUp(ctx context.Context) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.ConnectTimeout)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", link.HostOf(d.cfg.Address))
	return addresses
}

func overlap(a, b []netip.Addr) bool {
	return slices.ContainsFunc(a, func(x netip.Addr) bool {
		return slices.ContainsFunc(b, func(y netip.Addr) bool { return x.Unmap() == y.Unmap() })
	})
}
