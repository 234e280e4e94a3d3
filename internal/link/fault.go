package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/redis/go-redis/v9"
)

// A Fault is a failure that only a change of configuration can fix.
type Fault struct {
	Setting string // the node's setting, as named in a file; empty for the node as a whole
	Problem string // a predicate for the server's name, such as "is a replica"
}

func (f *Fault) Error() string { return f.Problem }

// Hints name these ways to enable TLS. The scheme alone does not cover the Sentinels, and a user's client has
// none of the node's TLS settings.
const (
	EnableTLS         = "rediss://"
	EnableSentinelTLS = "sentinel_tls=true"
	ClientTLS         = "the client's TLSConfig"
)

const requiresTLS = "requires TLS (" + EnableTLS + ")"

// knownFaults recognizes faults by the error texts of go-redis, crypto/tls and servers, because a hook or an OnConnect
// can drop an error's type. The patterns are narrow, because a token service may say PERMISSION_DENIED, for example.
var knownFaults = []struct{ pattern, setting, problem string }{
	{"redis: (can't parse|invalid reply)|unexpected reply", "", "is not a Redis server, or " + requiresTLS},
	{"unencrypted connection is prohibited", "tls", requiresTLS}, // Redis Cloud
	{"WRONGPASS|NOAUTH|ERR invalid password|without any password", "password", "rejected the user name or password"},
	{"DENIED .*protected mode", "password", "is in protected mode and needs a password"},
	{"NOPERM", "username", "denied the handshake to this ACL user"},
	{"DB index|SELECT is not allowed", "db", "has no such database"},
	{"cluster support disabled", "cluster", "is not a cluster"},
	{"cluster has no nodes", "", "is a member of a cluster that serves no slots"},
	{"x509: certificate is .*valid for|x509: cannot validate", "tls_server_name", "has a certificate for another name"},
	{"unknown authority", "ssl_ca_certs", "has a certificate from an unknown CA"},
	{"remote error: tls: (protocol version not supported|unrecognized name)", "tls", "failed the TLS handshake"},
	{"remote error: tls", "ssl_certfile", "requires a valid client certificate"},
	{"tls: ", "tls", "failed the TLS handshake"},
}

// userOnlyHint is for redis://word@host, in which redis-cli takes the word for a password.
const userOnlyHint = " (there is a user name but no password; if it is the password, write redis://:password@host)"

// remedies follow the known faults of these settings. Some providers offer only a self-signed certificate.
// They have no "?", because the URI may have a query already.
var remedies = map[string]string{
	"ssl_ca_certs": " (add the option ssl_ca_certs=FILE with the provider's CA, or if it has none, " +
		"skip_verify=true, which turns verification off)",
	"tls_server_name": " (add the option tls_server_name=NAME, or for a self-signed certificate, " +
		"skip_verify=true, which turns verification off)",
}

// clientRemedies replace remedies for a user's client.
var clientRemedies = map[string]string{
	"ssl_ca_certs": " (in " + ClientTLS + ", set RootCAs to the provider's CA, or if it has none, " +
		"InsecureSkipVerify, which turns verification off)",
	"tls_server_name": " (in " + ClientTLS + ", set ServerName, or for a self-signed certificate, " +
		"InsecureSkipVerify, which turns verification off)",
	"ssl_certfile": " (in " + ClientTLS + ", set Certificates)",
}

// ErrNoConnection is the cause of a timeout that ended before the server had replied to a handshake.
var ErrNoConnection = errors.New("no connection")

// NoConnection returns the error for a server that has not replied to a handshake within d. If connecting has to fetch
// the credentials, their source may have used up that time.
func NoConnection(d time.Duration, fetchesCredentials bool) error {
	if fetchesCredentials {
		return fmt.Errorf("%w within %v, including the time to fetch the credentials", ErrNoConnection, d)
	}
	return fmt.Errorf("%w within %v", ErrNoConnection, d)
}

// An AnnouncedError is a failure to connect to an address that a Sentinel or a cluster has announced. The
// configuration does not show that address, and it may be reachable only within the servers' network.
type AnnouncedError struct {
	Address string
	Err     error
}

func (e *AnnouncedError) Error() string {
	return "announced master " + e.Address + ": " + e.Err.Error()
}
func (e *AnnouncedError) Unwrap() error { return e.Err }

// AtAnnounced adds an announced address to err, unless the address is empty.
func AtAnnounced(address string, err error) error {
	if address == "" {
		return err
	}
	return &AnnouncedError{address, err}
}

var errTLSHandshake = errors.New("TLS handshake")

// Explain turns a failure to connect into a [Fault] if it is one, and otherwise adds a hint.
func (cfg *Config) Explain(err error) error {
	if fault, ok := errors.AsType[*Fault](err); ok {
		return fault
	}
	if errors.Is(err, ErrOtherServer) {
		return &Fault{Problem: "is a load balancer or a host name with several masters: " + err.Error()}
	}
	if IsHTTPError(err) { // an outage whatever its cause, because no setting of the node can fix it
		return fmt.Errorf("connect: %w", Sanitize(err))
	}
	if IsTimeout(err) {
		return fmt.Errorf("%w%s", NoConnection(cfg.ConnectTimeout, cfg.FetchesCredentials), cfg.hint(err))
	}
	if expired := expiredCertificate(err); expired != nil { // an outage, because only the server can renew it
		return fmt.Errorf("connect: %w", expired)
	}
	if strings.Contains(err.Error(), "remote error: tls: internal error") { // an outage, as of a proxy that is reloading
		return fmt.Errorf("connect: %w", Sanitize(err))
	}
	for _, known := range knownFaults {
		if !IsDialError(err) && regexp.MustCompile(known.pattern).MatchString(err.Error()) {
			detail := strings.TrimPrefix(Sanitize(err).Error(), errTLSHandshake.Error()+": ")
			if known.setting == "password" && cfg.UserOnly {
				detail += userOnlyHint
			}
			problem, remedy := known.problem, remedies[known.setting]
			if cfg.Client != nil {
				problem = strings.Replace(problem, EnableTLS, ClientTLS, 1)
				remedy = clientRemedies[known.setting]
			}
			return &Fault{known.setting, problem + ": " + detail + remedy}
		}
	}
	return fmt.Errorf("connect: %w%s", Sanitize(err), cfg.hint(err))
}

// hint returns the likely cause of a failure to connect, in parentheses, or "".
func (cfg *Config) hint(err error) string {
	switch {
	case IsDialError(err):
		return ""
	case errors.Is(err, errTLSHandshake) && (IsTimeout(err) || IsDisconnect(err)):
		return " (perhaps it does not use TLS)"
	case IsDisconnect(err) && cfg.Client != nil:
		return " (perhaps " + ClientTLS + " is missing or wrong, or the server has just stopped)"
	case IsDisconnect(err) && cfg.TLS("") == nil:
		return " (perhaps it requires TLS, with " + EnableTLS + ", or has just stopped)"
	case IsDisconnect(err):
		return " (perhaps it requires a client certificate, or has just stopped)"
	}
	return ""
}

// IsTimeout reports whether a deadline has caused err.
func IsTimeout(err error) bool {
	network, ok := errors.AsType[net.Error](err)
	return ok && network.Timeout()
}

// The errors of Winsock for a reset. Package syscall has them only on Windows, where they do not match ECONNRESET.
const (
	wsaConnAborted = syscall.Errno(10053)
	wsaConnReset   = syscall.Errno(10054)
)

// IsDisconnect reports whether the server has closed the connection.
func IsDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, io.ErrClosedPipe) || errors.Is(err, wsaConnAborted) || errors.Is(err, wsaConnReset)
}

// IsDialError reports whether err occurred before the server was reached.
func IsDialError(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	return ok && network.Op == "dial"
}

func asDialError(err error) error {
	if IsDialError(err) {
		return err
	}
	return &net.OpError{Op: "dial", Err: err}
}

// Sanitize prepares an error for users and logs. It removes what varies, such as the local port,
// and echoed input, which may contain a password. The result matches no context error, because
// the transport's timeouts are not the caller's.
func Sanitize(err error) error {
	if request, ok := errors.AsType[*url.Error](err); ok {
		return &requestError{text: describeRequest(request), original: err}
	}
	if reply, ok := errors.AsType[redis.Error](err); ok {
		return serverError(reply.Error())
	}
	if address, ok := errors.AsType[*net.AddrError](err); ok {
		return fmt.Errorf("address: %s", address.Err)
	}
	if name, ok := errors.AsType[*net.DNSError](err); ok {
		return fmt.Errorf("lookup: %s", name.Err)
	}
	if network, ok := errors.AsType[*net.OpError](err); ok {
		cause := network.Err
		if call, ok := errors.AsType[*os.SyscallError](cause); ok {
			cause = call.Err
		}
		if network.Op == "dial" {
			return Sanitize(cause)
		}
		return fmt.Errorf("%s: %w", network.Op, Sanitize(cause))
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return errors.New(contextErrorTexts.Replace(err.Error()))
	case errors.Is(err, io.EOF):
		return errors.New("the server closed the connection")
	}
	return err
}

var contextErrorTexts = strings.NewReplacer(
	context.DeadlineExceeded.Error(), "no reply in time",
	context.Canceled.Error(), "no reply in time",
)

// replyError is a failure that a server has reported: an error reply, or a reply to WAIT with too few replicas.
type replyError string

func (e replyError) Error() string { return string(e) }

// IsReply reports whether err comes from a server's reply, and not from the lack of one.
func IsReply(err error) bool { return errors.As(err, new(replyError)) }

// serverError removes control characters from an error reply, and the arguments that "unknown
// command" echoes, which may include a token.
func serverError(text string) replyError {
	text, _, _ = strings.Cut(text, ", with args")
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) }), "")
	return replyError(text[:min(len(text), 200)])
}

// scriptErrorPrefix is what Redis 6 puts before an error that occurs inside a script.
var scriptErrorPrefix = regexp.MustCompile(`^(ERR Error running script.*|(ERR )?@)user_script:[0-9: -]+`)

// HasCode reports whether err is an error reply that starts with one of codes, ignoring a leading "ERR".
func HasCode(err error, codes ...string) bool {
	reply, _ := errors.AsType[replyError](err)
	text := strings.TrimPrefix(scriptErrorPrefix.ReplaceAllString(string(reply), ""), "ERR ")
	return slices.ContainsFunc(codes, func(code string) bool { return strings.HasPrefix(text, code) })
}
