package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/redis/go-redis/v9"
)

// Dial opens a socket within ConnectTimeout, and performs the TLS handshake if TLS is configured.
func (cfg *Config) Dial(ctx context.Context, address, tlsHost string) (net.Conn, error) {
	dialer := cfg.Dialer
	if dialer == nil {
		dialer = new(net.Dialer).DialContext
	}
	dialing, cancel := context.WithTimeout(ctx, cfg.ConnectTimeout)
	defer cancel()
	socket, err := dialer(dialing, cfg.Network, address)
	if err == nil && socket == nil {
		err = errors.New("the Dialer returned no connection")
	}
	if err != nil {
		return nil, asDialError(err)
	}
	config := cfg.TLS(tlsHost)
	if config == nil {
		return socket, nil
	}
	secure := tls.Client(socket, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("%w: %w", errTLSHandshake, err)
	}
	return secure, nil
}

// HostOf returns the host in an address, or "".
func HostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// Login returns what to authenticate with. An empty password means no authentication.
func (cfg *Config) Login(ctx context.Context) (username, password string, err error) {
	username, password, err = cfg.Credentials(ctx)
	if err != nil {
		return "", "", asDialError(&net.OpError{Op: "Credentials", Err: Sanitize(err)})
	}
	if username != "" && password == "" {
		password = "none" // AUTH needs a password, and a nopass user accepts any
	}
	return username, password, nil
}

// SetClientName is the OnConnect function of the go-redis clients that a transport creates.
func (cfg *Config) SetClientName(ctx context.Context, c *redis.Conn) error {
	if cfg.ClientName != "" {
		_ = c.ClientSetName(ctx, cfg.ClientName).Err() // an ACL may deny it, which does no harm
	}
	return nil
}
