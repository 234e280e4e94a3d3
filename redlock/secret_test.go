package redlock_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// requireHidden requires that no secret appears when a value that contains n is printed with any
// verb, logged with slog, or encoded as JSON or YAML.
func requireHidden(t *testing.T, n redlock.Node, secrets ...string) {
	t.Helper()
	cfg := redlock.Config{Nodes: []redlock.Node{n}}
	for _, v := range []any{
		n, &n, []redlock.Node{n}, []*redlock.Node{&n}, map[string]redlock.Node{"n": n}, struct{ N redlock.Node }{n},
		struct{ N *redlock.Node }{&n}, struct{ redlock.Node }{n},
		cfg, &cfg, []redlock.Config{cfg}, []*redlock.Config{&cfg}, struct{ C redlock.Config }{cfg},
	} {
		var all strings.Builder
		slog.New(slog.NewTextHandler(&all, nil)).Info("text", "value", v)
		slog.New(slog.NewJSONHandler(&all, nil)).Info("json", "value", v)
		encoded, err := json.Marshal(v)
		fmt.Fprintf(&all, "%v %+v %#v %q %s %x %d %10v %s %v", v, v, v, v, v, v, v, v, encoded, err)
		if m, ok := v.(interface{ MarshalYAML() (any, error) }); ok {
			yaml, err := m.MarshalYAML()
			fmt.Fprintf(&all, "%+v %v", yaml, err)
		}
		for _, secret := range secrets {
			for _, spelling := range []string{secret, fmt.Sprintf("%x", secret), fmt.Sprintf("%d", []byte(secret))} {
				if strings.Contains(all.String(), spelling) || err != nil {
					t.Fatalf("%T shows %q: %s", v, spelling, &all)
				}
			}
		}
	}
}

// requireErrorHidesPassword requires that TryLock fails with an error that has no credentials.
func requireErrorHidesPassword(t *testing.T, m *redlock.Manager) {
	t.Helper()
	for range 2 { // while it connects, and when it is down
		_, err := m.TryLock(t.Context(), "a")
		if text := fmt.Sprint(err); err == nil || strings.Contains(text, "s3cret") || strings.Contains(text, "us3r") {
			t.Fatalf("TryLock = %v, want an error without the credentials", err)
		}
		require.Equal(t, "failed nodes", require.ErrorAs[*redlock.QuorumError](t, err).Failed, 1)
		faketime.Advance(rig.CleanupTime)
	}
}

// No way of printing a lock, a state or an error shows a whole token.
func TestSecret_Token(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		token := "correct-horse-battery-staple"
		lock := r.MustLock(r.Manager, "a", redlock.WithToken(token))
		state, err := r.Inspect(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "state.Token", state.Token, token)
		rig.Each(r.Nodes, func(node *fakeredis.Node) {
			node.FailWith("evalsha", "ERR unknown command 'EVALSHA', with args beginning with: '"+token+"'")
		})
		failed := lock.Extend(t.Context(), 0)
		require.ErrorContains(t, failed, "unknown command")
		synctest.Wait() // the last node's reply updates the lock, which is copied below without its mutex
		for _, value := range []any{
			lock, []*redlock.Lock{lock}, r.Manager, reflect.ValueOf(lock).Elem().Interface(), // by value, which go vet refuses
			state, &state, []redlock.State{state}, state.Nodes, &state.Nodes[0], struct{ S *redlock.State }{&state}, failed,
		} {
			var log strings.Builder
			slog.New(slog.NewTextHandler(&log, nil)).Info("logged", "value", value)
			encoded, err := json.Marshal(value)
			text := fmt.Sprintf("%v %+v %#v %q %s", value, value, value, value, value) + string(encoded) + log.String()
			if strings.Contains(text, token) || err != nil {
				t.Errorf("%T prints as %s, %v; want no full token", value, text, err)
			}
		}
	})
}

// No way of printing a Node or a Config shows its credentials.
func TestSecret_Credentials(t *testing.T) {
	t.Parallel()
	ask := func(context.Context) (string, string, error) { return "us3rname", "passw0rd", nil }
	certificates := []tls.Certificate{{PrivateKey: "k3ymaterial"}}
	for _, n := range []redlock.Node{
		{Host: "h", Username: "us3rname", Password: "passw0rd", TLSConfig: &tls.Config{Certificates: certificates}},
		{Sentinels: []string{"h:1"}, Master: "m", SentinelUsername: "us3rname", SentinelPassword: "passw0rd"},
		{Socket: "/s", Credentials: ask},
		redlock.Client(unusedClient("redis://us3rname:passw0rd@h:1")),
	} {
		requireHidden(t, n, "passw0rd", "us3rname", "k3ymaterial")
	}
}

// A Node with a URI in place of an address prints nothing of it.
func TestSecret_URIAsHost(t *testing.T) {
	t.Parallel()
	for _, n := range []redlock.Node{
		{Host: "redis://us3rname:passw0rd@h"}, {Host: "us3rname:passw0rd@h", Port: 1}, {Socket: "/s?password=passw0rd"},
		{Sentinels: []string{"redis://:passw0rd@h"}, Master: "m"},
	} {
		requireHidden(t, n, "passw0rd")
		require.Equal(t, "String", n.String(), "invalid node")
	}
}

// A Node prints as its name with every verb.
func TestSecret_NodeName(t *testing.T) {
	t.Parallel()
	n := redlock.Node{Host: "h", Password: "pw", DB: 2}
	want := `h:6379/2 h:6379/2 "h:6379/2"  h:6379/2 <nil>`
	require.Equal(t, "Sprintf", fmt.Sprintf("%v %+v %q %9s %v", n, &n, n, n, (*redlock.Node)(nil)), want)
}

// An error reply that repeats the arguments of AUTH does not reveal the password.
func TestSecret_EchoedByServer(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for _, command := range []string{"HELLO", "AUTH"} {
			r.Nodes[0].FailWith(command, "ERR unknown command `"+command+"`, with args beginning with: `us3r`, `s3cret`, ")
		}
		for _, user := range []string{"", "us3r"} {
			node := redlock.Node{Host: "10.0.0.1", Username: user, Password: "s3cret"}
			requireErrorHidesPassword(t, r.NewManager(redlock.Config{Nodes: []redlock.Node{node}}))
		}
	})
}

// A URI in place of a client's address is not repeated in errors.
func TestSecret_URIAsClientAddress(t *testing.T) {
	t.Parallel()
	// The errors of package net repeat the address.
	fails := func(_ context.Context, network, address string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: &net.DNSError{Err: "no such host", Name: address}}
	}
	for _, address := range []string{"redis://us3r:s3cret@h:1", "us3r:s3cret@h:1", "s3cret@h.invalid:1"} {
		rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			client := redlock.Client(r.NewClient(redis.Options{Addr: address, Dialer: fails}))
			requireErrorHidesPassword(t, r.NewManager(redlock.Config{Nodes: []redlock.Node{client}}))
		})
	}
}

// In a list, the rest of a password does not become a node, whose name errors and logs would show.
func TestSecret_SplitPassword(t *testing.T) {
	t.Parallel()
	for _, list := range []string{
		"redis://a?password=Kq7x Zt9w", "redis://a?password=Kq7x, Zt9w", "redis://a?password=Kq7x\nZt9w,redis://b",
		"redis://b redis://a?db=1&password=Kq7x Zt9w&replicas=1", "redis://a?master=m&sentinel_password=Kq7x Zt9w",
		"redis://a?password=Kq7x,/Zt9w", "a?password=Kq7x,Zt9w", "redis://Kq7x Zt9w@a", "redis://u:1234 Zt9w@a",
		"redis://u:1234 Kq7x Zt9w@a:6379", "redis://u:1234,/Zt9w@a:6379", "redis://Kq7x Zt9w:/x@a", "Kq7x,Zt9w@a",
	} {
		nodes, err := redlock.ParseNodes(list)
		if err == nil || !strings.Contains(err.Error(), "percent-encode") || strings.Contains(err.Error(), "Kq7x") ||
			strings.Contains(err.Error(), "Zt9w") {
			t.Errorf("ParseNodes(%q) = %v, %v; want an error that names the remedy, and no password", list, nodes, err)
		}
	}
	for list, want := range map[string]string{
		"redis://a?password=Kq7x redis://b":   "[a:6379 b:6379]",
		"redis://a?password=Kq7x&db=1 b":      "[a:6379/1 b:6379]",
		"redis://:Kq7x@a b:1":                 "[a:6379 b:1]",
		"redis://a /run/redis@1.sock":         "[a:6379 unix:/run/redis@1.sock]",
		"redis://a?password=Kq7x unix:/run/r": "[a:6379 unix:/run/r]",
		"redis://:Kq7x/Zt9w+=@a":              "[a:6379]",
		"u:Kq7x@a":                            "[a:6379]",
	} {
		nodes, err := redlock.ParseNodes(list)
		require.NoError(t, err)
		require.Equal(t, "the nodes of "+list, fmt.Sprint(nodes), want)
	}
}
