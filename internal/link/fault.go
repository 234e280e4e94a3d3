package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/redis/go-redis/v9"
)

// Fault is a failure that does not heal by itself. Setting names what has to be
// changed, as in a file; empty: the server, or its address. Want is what it should be,
// and Why follows the server's name: "refuses them: ...".
type Fault struct{ Setting, Want, Why string }

func (f *Fault) Error() string { return f.Why }

// faults are told by what go-redis, package tls and servers say.
var faults = []struct {
	says string
	Fault
}{
	{"redis: (can't parse|invalid reply)|does not fit",
		Fault{"", "a Redis server", "does not answer as one, or wants TLS (rediss://)"}},
	{"leads to another", Fault{"", "the address of one server", "is a load balancer"}},
	{"WRONGPASS|NOAUTH|invalid password|without any password",
		Fault{"password", "the user name and password of the server", "refuses the login"}},
	{"DENIED", Fault{"password", "a server with a password, which others may reach", "has none"}},
	{"NOPERM", Fault{"username", "a user who may connect", "refuses the handshake"}},
	{"DB index", Fault{"db", "a database that the server has", "has no such database"}},
	{"x509: certificate is .*valid for|x509: cannot validate",
		Fault{"tls_server_name", "the name in the server's certificate", "has a certificate for another name"}},
	{"unknown authority",
		Fault{"ssl_ca_certs", "the CA that has signed the server's certificate", "has a certificate of another CA"}},
	{"remote error: tls", Fault{"ssl_certfile", "a client certificate that the server takes", "refuses the connection"}},
	{"tls: ", Fault{"tls", "a server that speaks TLS", "fails the handshake"}},
}

// errHandshake says what has failed, where the error alone could be one of the server.
var errHandshake = errors.New("TLS handshake")

// Dialing reports whether no connection was made: err says nothing about the server.
func Dialing(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	return ok && network.Op == "dial"
}

// InWords makes err fit for a log. It leaves out what differs each time, such as
// our port, and what repeats its input: a server that does not know AUTH repeats
// the password, and package net the address, which may be a URI in the wrong
// place. It is no context's error: a time-out here is none of the caller's.
func InWords(err error) error {
	if answered, ok := errors.AsType[redis.Error](err); ok {
		return serverError(answered.Error())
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
			return InWords(cause)
		}
		return fmt.Errorf("%s: %w", network.Op, InWords(cause))
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return errors.New(noContext.Replace(err.Error()))
	case errors.Is(err, io.EOF):
		return errors.New("the server closed the connection")
	}
	return err
}

// noContext says what it means here that a context has ended.
var noContext = strings.NewReplacer(
	context.DeadlineExceeded.Error(), "no answer in time", context.Canceled.Error(), "no answer in time")

// replyError is an error that the server has answered with.
type replyError string

func (e replyError) Error() string { return string(e) }

// inScript is what Redis before version 7 puts before an error inside a script.
var inScript = regexp.MustCompile(`^ERR Error running script.*user_script:[0-9: -]+`)

// serverError leaves out what a log should not have of a server's words: control
// characters, and the arguments that "unknown command" repeats, a token among them.
func serverError(text string) replyError {
	text, _, _ = strings.Cut(text, ", with args")
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) }), "")
	return replyError(text[:min(len(text), 200)])
}

// HasCode reports whether err is a server's, and begins with one of codes. An ERR in
// front is left out.
func HasCode(err error, codes ...string) bool {
	answered, _ := errors.AsType[replyError](err) // empty: err is none of a server
	text := strings.TrimPrefix(inScript.ReplaceAllString(string(answered), ""), "ERR ")
	return slices.ContainsFunc(codes, func(code string) bool { return strings.HasPrefix(text, code) })
}
