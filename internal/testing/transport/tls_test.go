package transport_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// alerting returns a Dialer whose server answers each handshake with a fatal alert. See RFC 8446, section 6.
func alerting(code byte) func(context.Context, string, string) (net.Conn, error) {
	const alertRecord, length, fatal = 21, 2, 2
	return func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go io.Copy(io.Discard, theirs)
		go theirs.Write([]byte{alertRecord, 3, 3, 0, length, fatal, code})
		return ours, nil
	}
}

// On every kind of node, an alert is blamed on the setting that can cause it, or else is an outage.
func TestTLS_Alerts(t *testing.T) {
	t.Parallel()
	type alert struct {
		code                 byte
		field, sentinelField string // empty for an outage
	}
	const certFile = "nodes[0].ssl_certfile"
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]alert{
		"internal error":       {code: 80},
		"protocol version":     {70, "nodes[0].tls", "nodes[0].sentinel_tls"},
		"unrecognized name":    {112, "nodes[0].tls", "nodes[0].sentinel_tls"},
		"handshake failure":    {40, certFile, certFile},
		"expired certificate":  {45, certFile, certFile},
		"certificate required": {116, certFile, certFile},
	}, func(t *testing.T, r *rig.Rig, c alert) {
		defer faketime.Sleep(time.Minute) // go-redis does not wait for its background dials
		dial := alerting(c.code)
		client := r.NewClient(redis.Options{
			Addr: "client:6379",
			Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := dial(ctx, network, address)
				return tls.Client(conn, &tls.Config{ServerName: "client"}), err
			},
		})
		for node, want := range map[*redlock.Node]string{
			{Client: client}:                                                         c.field,
			{Host: "h", TLS: true, Dialer: dial}:                                     c.field,
			{Cluster: []string{"h"}, TLS: true, Dialer: dial}:                        c.field,
			{Sentinels: []string{"h"}, Master: "m", SentinelTLS: true, Dialer: dial}: c.sentinelField,
		} {
			m := r.NewManager(redlock.Config{Nodes: []redlock.Node{*node}})
			_, err := m.Lock(t.Context(), "a")
			require.NoError(t, m.Close(t.Context()))
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.ErrorContains(t, err, tls.AlertError(c.code).Error())
			var field string
			if bad, ok := errors.AsType[*redlock.ConfigError](err); ok {
				field = bad.Field
			}
			if field == certFile && node.Client != nil {
				require.ErrorContains(t, err, "in the client's TLSConfig, set Certificates")
			}
			if field != want || strings.Contains(err.Error(), "perhaps") {
				t.Errorf("Lock on %v = %v, want the field %q and no guess", node, err, want)
			}
		}
	})
}

// A failed handshake suggests a server without TLS only after a timeout or a disconnect. A failure of the user's
// callback is an outage, unless its error comes from crypto/tls.
func TestTLS_HandshakeHint(t *testing.T) {
	t.Parallel()
	issuer := httptest.NewTLSServer(nil) // only for its certificate
	issuer.Close()
	requestCertificate := func(conn net.Conn) {
		config := &tls.Config{Certificates: issuer.TLS.Certificates, ClientAuth: tls.RequestClientCert}
		_ = tls.Server(conn, config).Handshake()
	}
	_, halfWritten := tls.X509KeyPair(nil, nil)
	type handshake struct {
		serve       func(net.Conn)
		callbackErr error
		wantSuffix  string
		configError bool
	}
	const hint = " (perhaps it does not use TLS)"
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]handshake{
		"timeout":           {serve: func(conn net.Conn) { io.Copy(io.Discard, conn) }, wantSuffix: hint},
		"disconnect":        {serve: func(conn net.Conn) { conn.Read(make([]byte, 1<<16)) }, wantSuffix: hint},
		"no certificate":    {requestCertificate, errors.New("no SVID"), "connect: TLS handshake: no SVID", false},
		"half-written pair": {requestCertificate, halfWritten, halfWritten.Error(), true},
	}, func(t *testing.T, r *rig.Rig, c handshake) {
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{{
			Host: "h",
			TLSConfig: &tls.Config{
				InsecureSkipVerify:   true,
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return nil, c.callbackErr },
			},
			Dialer: func(context.Context, string, string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				go func() {
					defer theirs.Close()
					c.serve(theirs)
				}()
				return ours, nil
			},
		}}})
		_ = m.Ping(t.Context())
		faketime.Advance(time.Second)
		err := m.Ping(t.Context())
		require.ErrorContains(t, err, c.wantSuffix)
		require.Equal(t, "has a ConfigError", errors.As(err, new(*redlock.ConfigError)), c.configError)
		if !strings.HasSuffix(err.Error(), c.wantSuffix) {
			t.Errorf("Ping = %v, want it to end with %q", err, c.wantSuffix)
		}
	})
}

type refusal = func(*fakeredis.Node)

// plainTextRefusals are the ways in which a server that requires TLS treats other connections.
var plainTextRefusals = map[string]refusal{
	"disconnect": always(fakeredis.Action{CutReply: true}),
	"error":      always(fakeredis.Action{Reply: "-ERR unencrypted connection is prohibited\r\n"}),
	"garbage":    always(fakeredis.Action{Reply: "\x15\x03\x01\r\n"}),
	"silence":    (*fakeredis.Node).Pause,
}

func always(action fakeredis.Action) func(*fakeredis.Node) {
	return func(n *fakeredis.Node) { n.OnCommand(rig.When("", action)) }
}

// Each hint for a user's client names its TLSConfig. One that uses TLS already is not told to enable it.
func TestTLS_ClientHint(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, plainTextRefusals, func(t *testing.T, r *rig.Rig, refuse refusal) {
		refuse(r.Nodes[0])
		for _, config := range []*tls.Config{nil, {}} { // the rig's Dialer ignores it
			err := r.NewManager(rig.OnClient(r.NewClient(redis.Options{TLSConfig: config}))).Ping(t.Context())
			require.ErrorContains(t, err, "the client's TLSConfig")
			if config != nil && strings.Contains(err.Error(), "rediss://") {
				t.Errorf("Ping = %v, want no advice to use rediss://", err)
			}
		}
	})
}

// Each hint for a Sentinel that refuses plain text names sentinel_tls, whether or not the master uses TLS.
func TestTLS_SentinelHint(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, plainTextRefusals, func(t *testing.T, r *rig.Rig, refuse refusal) {
		sentinel := r.Net.StartSentinel(t, "10.0.1.1:26379", rig.NodeAddress(0))
		refuse(sentinel.Node)
		for _, masterTLS := range []bool{false, true} {
			node := redlock.Node{Sentinels: []string{sentinel.Address()}, Master: fakeredis.MasterName, TLS: masterTLS}
			// Silence gets a hint only if the call times out before the lookup of the master does.
			err := r.NewManager(redlock.Config{Nodes: []redlock.Node{node}, NodeTimeout: time.Second}).Ping(t.Context())
			require.ErrorContains(t, err, "sentinel_tls=true")
			if strings.Contains(err.Error(), "rediss://") {
				t.Errorf("Ping = %v, want no advice to use rediss://", err)
			}
		}
	})
}
