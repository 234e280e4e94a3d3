package transport_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const (
	tokenURL        = "https://us3r:s3cret@tokens.example:8200/v1/s3cret?key=s3cret"
	tokenRequest    = "request to https://tokens.example:8200: "
	credentialsTime = ", including the time to fetch the credentials"
)

var errFetch = errors.New("cannot fetch the token")

// A login is the user's code that fetches a token.
type login func(context.Context) (username, password string, err error)

// Subscribe makes a login a StreamingCredentialsProvider. That gets no context, so it has its own timeout.
func (l login) Subscribe(auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	username, password, err := l(ctx)
	return auth.NewBasicCredentials(username, password), func() error { return nil }, err
}

// onConnect makes a login an OnConnect function. go-redis removes the outermost layer of its error, which would
// otherwise be the one that identifies a request.
func (l login) onConnect(ctx context.Context, conn *redis.Conn) error {
	_, password, err := l(ctx)
	if err == nil {
		err = conn.Auth(ctx, password).Err()
	}
	if err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	return nil
}

// A tokenService is an HTTP transport that fails every request.
type tokenService func(context.Context) error

func (s tokenService) RoundTrip(r *http.Request) (*http.Response, error) { return nil, s(r.Context()) }

func failingService(err error) tokenService { return func(context.Context) error { return err } }

func silentService(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// requesting returns a login that sends a request to service. A timeout of 0 means none.
func requesting(service tokenService, target string, timeout time.Duration) login {
	return func(ctx context.Context) (string, string, error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, target, nil)
		if err == nil {
			_, err = (&http.Client{Transport: service, Timeout: timeout}).Do(request)
		}
		return "", "", fmt.Errorf("%w: %w", errFetch, err)
	}
}

func failingRequest(cause error) login { return requesting(failingService(cause), tokenURL, 0) }

func returning(password string, err error) login {
	return func(context.Context) (string, string, error) { return "", password, err }
}

// loginPlaces has the places in which a node can log in. Each leads to server, which is a cluster of one member if
// the name says so.
var loginPlaces = map[string]func(r *rig.Rig, server string, l login) redlock.Node{
	"address": func(_ *rig.Rig, _ string, l login) redlock.Node {
		return redlock.Node{Host: rig.NodeHost(0), Credentials: l}
	},
	"Sentinel": func(r *rig.Rig, server string, l login) redlock.Node {
		r.Net.StartSentinel(r.T, "10.0.1.1:26379", server)
		return redlock.Node{Sentinels: []string{"10.0.1.1"}, Master: "m", Credentials: l}
	},
	"cluster": func(_ *rig.Rig, server string, l login) redlock.Node {
		return redlock.Node{Cluster: []string{server}, Credentials: l}
	},
	"client": func(r *rig.Rig, _ string, l login) redlock.Node {
		return redlock.Client(r.NewClient(redis.Options{CredentialsProviderContext: l}))
	},
	"streaming client": func(r *rig.Rig, _ string, l login) redlock.Node {
		return redlock.Client(r.NewClient(redis.Options{StreamingCredentialsProvider: l}))
	},
	"OnConnect": func(r *rig.Rig, _ string, l login) redlock.Node {
		return redlock.Client(r.NewClient(redis.Options{OnConnect: l.onConnect}))
	},
	"cluster client": func(r *rig.Rig, server string, l login) redlock.Node {
		client := redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: []string{server}, Dialer: r.Net.DialContext, Protocol: 2, CredentialsProviderContext: l,
			MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		})
		r.T.Cleanup(func() {
			_ = client.Close()
			faketime.Sleep(10 * time.Second) // go-redis does not wait for its reloads
		})
		return redlock.Client(client)
	},
}

// loginServer returns the server for one of loginPlaces.
func loginServer(r *rig.Rig, place string) *fakeredis.Node {
	if strings.HasPrefix(place, "cluster") {
		return r.Net.StartCluster(r.T, 1).Shards()[0].Master()
	}
	return r.Nodes[0]
}

// A loginFailure is a way in which a login fails, and the error that it must give.
type loginFailure struct {
	login login
	reply string // of the server to every command; empty if it is healthy
	want  string
	field string // of the ConfigError; empty for an outage
}

var loginFailures = map[string]loginFailure{
	"permission denied": {
		login: returning("", errors.New("403 PERMISSION_DENIED")), want: "403 PERMISSION_DENIED",
	},
	"invalid password": {
		login: returning("", errors.New("400: invalid password")), want: "400: invalid password",
	},
	"refused": {
		login: failingRequest(&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}),
		want:  tokenRequest + syscall.ECONNREFUSED.Error(),
	},
	"unknown host": {
		login: failingRequest(&net.OpError{Op: "dial", Err: &net.DNSError{Err: "no such host"}}),
		want:  tokenRequest + "lookup: no such host",
	},
	"cut off": {
		login: failingRequest(io.EOF), want: tokenRequest + "the server closed the connection",
	},
	"reset": {
		login: failingRequest(&net.OpError{Op: "read", Err: syscall.ECONNRESET}),
		want:  tokenRequest + "read: " + syscall.ECONNRESET.Error(),
	},
	"own timeout": {
		login: requesting(silentService, tokenURL, 100*time.Millisecond), want: tokenRequest + "no reply in time",
	},
	"unknown CA": {
		login: failingRequest(&tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}),
		want:  tokenRequest + "tls: failed to verify certificate: x509: certificate signed by unknown authority",
	},
	"expired certificate": {
		login: func(ctx context.Context) (string, string, error) {
			cert := &x509.Certificate{RawIssuer: []byte("CA")}
			expired := x509.CertificateInvalidError{Cert: cert, Reason: x509.Expired, Detail: time.Now().String()}
			return failingRequest(expired)(ctx)
		},
		want: tokenRequest + "x509: certificate has expired or is not yet valid",
	},
	"expired certificate in an inner request": { // as when an HTTP transport fetches a token itself
		login: failingRequest(&url.Error{
			URL: "https://inner.example/s3cret", Err: x509.CertificateInvalidError{Reason: x509.Expired},
		}),
		want: tokenRequest + "request to https://inner.example: x509: certificate has expired or is not yet valid",
	},
	"invalid URL": {
		login: requesting(silentService, "https://us3r:s3cret/x@tokens.example", 0), want: "request to an invalid URL",
	},
	"URL without a host": {
		login: requesting(failingService(errors.New("no host")), "/v1?key=s3cret", 0), want: "request: no host",
	},
	"context ends": {
		login: requesting(silentService, tokenURL, 0), want: "no connection within 2s" + credentialsTime,
	},
	"rejected token": {
		login: returning("s3cret", nil), want: "rejected the user name or password", field: "nodes[0].password",
	},
	"rejected by a proxy": {
		login: returning("token", nil), reply: "ERR invalid password",
		want: "rejected the user name or password", field: "nodes[0].password",
	},
	"protected Redis": {
		login: returning("token", nil), reply: "DENIED Redis is running in protected mode because ...",
		want: "is in protected mode and needs a password", field: "nodes[0].password",
	},
	"protected Valkey": {
		login: returning("token", nil), reply: "DENIED Running in protected mode because ...",
		want: "is in protected mode and needs a password", field: "nodes[0].password",
	},
}

// A failure of the user's own login is an outage that names its cause, and only a refusal by the server is a
// ConfigError. Neither shows a secret, and the manager works once the login does.
func TestLogin_Fails(t *testing.T) {
	t.Parallel()
	for place, newNode := range loginPlaces {
		t.Run(place, func(t *testing.T) {
			t.Parallel()
			rig.ForEachCase(t, 1, redlock.Config{}, loginFailures, func(t *testing.T, r *rig.Rig, c loginFailure) {
				if place == "OnConnect" { // it is not known to fetch credentials
					c.want = strings.TrimSuffix(c.want, credentialsTime)
				}
				server := loginServer(r, place)
				server.SetPassword("token")
				if c.reply != "" {
					always(fakeredis.Action{Reply: "-" + c.reply + "\r\n"})(server)
				}
				outage, endOutage := context.WithCancel(t.Context())
				defer endOutage()
				node := newNode(r, server.Address(), func(ctx context.Context) (string, string, error) {
					if outage.Err() != nil {
						return "", "token", nil
					}
					ctx, cancel := context.WithCancel(ctx) // a cluster client reloads its slots without a deadline
					defer context.AfterFunc(outage, cancel)()
					defer cancel()
					return c.login(ctx)
				})
				var log strings.Builder
				logger := slog.New(slog.NewTextHandler(&log, nil))
				m := r.NewManager(redlock.Config{Nodes: []redlock.Node{node}}, redlock.WithLogger(logger))

				for range 2 { // while it connects, and when it is down
					_, err := m.TryLock(t.Context(), "a")
					c.check(t, err)
					faketime.Advance(10 * time.Second)
				}
				endOutage()
				server.OnCommand(nil)
				faketime.Advance(5 * time.Second)
				r.MustUnlock(r.MustLock(m, "a"))

				require.NoError(t, m.Close(t.Context()))
				// A timeout can have two texts. Any other cause must not vary, or each attempt would be logged.
				require.Between(t, "logged outages", strings.Count(log.String(), "node is down"), 1, 2)
				if strings.Contains(log.String(), "s3cret") {
					t.Errorf("the log shows a secret: %s", &log)
				}
			})
		})
	}
}

var redisAdvice = regexp.MustCompile(`perhaps|firewall|TLSConfig|protected mode|twemproxy`)

// check requires that err is the error of a call during this failure.
func (c loginFailure) check(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, redlock.ErrNoQuorum)
	require.NotErrorIs(t, err, context.DeadlineExceeded, context.Canceled)
	var field string
	if bad, ok := errors.AsType[*redlock.ConfigError](err); ok {
		field = bad.Field
	}
	text := err.Error()
	mayAdvise := c.field != "" || strings.HasPrefix(c.want, "no connection")
	switch {
	case field != c.field:
		t.Errorf("TryLock = %v, want a ConfigError only for the field %q", err, c.field)
	case strings.Count(text, c.want) != 1, strings.Count(text, credentialsTime) > 1:
		t.Errorf("TryLock = %v, want %q once", err, c.want)
	case strings.Contains(text, "s3cret"), strings.Contains(text, "us3r"):
		t.Errorf("TryLock = %v, want no secret", err)
	case strings.HasPrefix(c.want, "request") && !errors.Is(err, errFetch):
		t.Errorf("TryLock = %v, want it to match the login's own error", err)
	case !mayAdvise && redisAdvice.MatchString(text):
		t.Errorf("TryLock = %v, want no advice about Redis", err)
	}
}

// These are the user's errors around a failed request and inside it.
type (
	loginError     struct{ error }
	transportError struct{ error }
)

func (e *loginError) Unwrap() error     { return e.error }
func (e *transportError) Unwrap() error { return e.error }

// errors.As finds the user's types around a failed request and inside it. It finds neither the request, which has
// the URL, nor the types of an error of Redis. No error that Unwrap reaches shows the URL.
func TestLogin_ErrorsAs(t *testing.T) {
	t.Parallel()
	for place, newNode := range loginPlaces {
		t.Run(place, func(t *testing.T) {
			t.Parallel()
			rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				reset := &net.OpError{Op: "read", Err: os.NewSyscallError("read", syscall.ECONNRESET)}
				causes := []error{reset, new(net.DNSError), new(net.AddrError)}
				if place == "address" { // a client would take it for the server's reply
					causes = append(causes, redis.Nil)
				}
				inside := &transportError{errors.Join(causes...)}
				_, _, failure := failingRequest(inside)(t.Context())
				around := &loginError{failure}
				node := newNode(r, loginServer(r, place).Address(), returning("", around))
				m := r.NewManager(redlock.Config{Nodes: []redlock.Node{node}})
				for range 2 { // while it connects, and when it is down
					_, err := m.TryLock(t.Context(), "a")
					require.Equal(t, "the error around the request", require.ErrorAs[*loginError](t, err), around)
					require.Equal(t, "the error inside it", require.ErrorAs[*transportError](t, err), inside)
					requireRequestHidden(t, err)
					faketime.Advance(10 * time.Second)
				}
			})
		})
	}
}

// requireRequestHidden checks err and all errors that Unwrap reaches.
func requireRequestHidden(t *testing.T, err error) {
	t.Helper()
	if strings.Contains(err.Error(), "s3cret") {
		t.Fatalf("a %T shows the URL: %v", err, err)
	}
	for _, target := range []any{
		new(*url.Error), new(net.Error), new(*net.OpError), new(*net.DNSError), new(*net.AddrError),
		new(*os.SyscallError), new(redis.Error), new(interface{ Timeout() bool }),
		reflect.New(reflect.TypeOf(redis.Nil)).Interface(), // go-redis's own functions look for such types
	} {
		require.Equal(t, fmt.Sprintf("errors.As with a %T", target), errors.As(err, target), false)
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		rig.Each(joined.Unwrap(), func(err error) { requireRequestHidden(t, err) })
	} else if cause := errors.Unwrap(err); cause != nil {
		requireRequestHidden(t, cause)
	}
}

// A timeout names the credentials only if connecting has to fetch them. The hints about the server follow.
func TestLogin_SilentServer(t *testing.T) {
	t.Parallel()
	type silence struct {
		node func(*rig.Rig) redlock.Node
		want string
	}
	const (
		timeout     = "no connection within 2s"
		addressHint = " (check the address and the firewall, or use rediss:// if it requires TLS)"
		clientHint  = " (check the address and the firewall, or use rediss:// or the client's TLSConfig if it requires TLS)"
	)
	provider := func() (string, string) { return "", "token" }
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]silence{
		"password": {
			func(*rig.Rig) redlock.Node { return redlock.Node{Host: rig.NodeHost(0), Password: "token"} },
			timeout + addressHint,
		},
		"Credentials": {
			func(*rig.Rig) redlock.Node {
				return redlock.Node{Host: rig.NodeHost(0), Credentials: returning("token", nil)}
			},
			timeout + credentialsTime + addressHint,
		},
		"Credentials and TLS": {
			func(*rig.Rig) redlock.Node {
				return redlock.Node{Host: rig.NodeHost(0), TLS: true, Credentials: returning("token", nil)}
			},
			timeout + credentialsTime + " (perhaps it does not use TLS)",
		},
		"client with a password": {
			func(r *rig.Rig) redlock.Node { return redlock.Client(r.NewClient(redis.Options{Password: "token"})) },
			timeout + clientHint,
		},
		"embedded client with a provider": {
			func(r *rig.Rig) redlock.Node {
				return redlock.Client(struct{ *redis.Client }{r.NewClient(redis.Options{CredentialsProvider: provider})})
			},
			timeout + credentialsTime + clientHint,
		},
	}, func(t *testing.T, r *rig.Rig, c silence) {
		r.Nodes[0].Pause()
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{c.node(r)}})
		_ = m.Ping(t.Context())
		faketime.Advance(time.Second)
		err := require.ErrorAs[*redlock.NodeError](t, m.Ping(t.Context())).Err
		require.Equal(t, "the cause", err.Error(), c.want)
	})
}
