package direct

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/redlock-go/redlock/internal/link"
)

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
