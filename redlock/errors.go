package redlock

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/hashicorp/go-multierror"
)

// Each of these is a decision that a caller can take. They are matched with
// [errors.Is].
var (
	// ErrTaken says that someone else holds the resource, or that no contender
	// has a majority.
	ErrTaken = errors.New("redlock: taken")

	// ErrAlreadyHeld says that the resource is held under the very token that
	// the caller gave. It matches ErrTaken too.
	ErrAlreadyHeld error = &refinement{text: "redlock: already held", of: ErrTaken}

	// ErrNoQuorum says that too few nodes could decide: a silent or failing node
	// could have turned the vote, or the answers came too late to be trusted.
	ErrNoQuorum = errors.New("redlock: no quorum")

	// ErrNotHeld is what ErrExpired, ErrLost and ErrReleased match. Of a Resume it
	// says that a majority does not keep the lock under the token.
	ErrNotHeld = errors.New("redlock: not held")

	// ErrExpired says that the validity of the lock has passed.
	ErrExpired error = &refinement{text: "redlock: expired", of: ErrNotHeld}

	// ErrLost says that a majority of the nodes no longer keeps the lock.
	ErrLost error = &refinement{text: "redlock: lost", of: ErrNotHeld}

	// ErrReleased says that the lock was unlocked or detached, or its manager closed.
	ErrReleased error = &refinement{text: "redlock: released", of: ErrNotHeld}
	errDetached error = &refinement{text: "redlock: released", of: ErrReleased}

	// ErrNoExpiry says that a lock without expiry cannot be extended.
	ErrNoExpiry = errors.New("redlock: no expiry")

	// ErrClosed says that the manager is closed.
	ErrClosed = errors.New("redlock: closed")
)

// refinement is an error with a text of its own that also matches another one.
type refinement struct {
	text string
	of   error
}

func (r *refinement) Error() string { return r.text }
func (r *refinement) Unwrap() error { return r.of }

// ConfigError reports a bad setting, or a bad argument of a call. Field names
// what is wrong, as a path where it lies inside a list: nodes[2].port. It is the
// setting's name in a file; of what no file can say it is the name of the
// argument, of the option or of the [Node]'s field. Msg says what was expected
// there, and what was found. Neither ever holds a secret.
type ConfigError struct{ Field, Msg string }

func (e *ConfigError) Error() string { return "redlock: " + e.Field + ": " + e.Msg }

// configErrorf makes a ConfigError: "expected WHAT, got WHAT", or "expected
// WHAT, but" and what speaks against it. The arguments must not hold a secret.
func configErrorf(field, format string, args ...any) *ConfigError {
	return &ConfigError{Field: field, Msg: fmt.Sprintf(format, args...)}
}

// QuorumError says how the nodes voted on a question that was not won. It
// unwraps to its verdict (ErrTaken, ErrAlreadyHeld, ErrNoQuorum, ErrLost; of a
// Resume ErrNotHeld or ErrExpired), to the context's error if that had ended on
// return, and to a *multierror.Error of *NodeError.
type QuorumError struct {
	// Op is the method: "lock", "extend", "unlock", "is locked", "is held", "ping",
	// "inspect", "resume", "force unlock", "force unlock all"; or "renew".
	Op       string
	Resource string

	// Yes, No and Failed count nodes, and add up to at most Total: what remains
	// had not answered when the votes had decided. Failed are the nodes without a
	// usable answer, and those that are known to be down and were not asked.
	Yes, No, Failed, Total int

	verdict error
	ended   error             // of the ctx
	nodes   *multierror.Error // nil: no node failed
}

func (e *QuorumError) Error() string {
	about, nodes := "", "nodes"
	if e.Resource != "" {
		about = fmt.Sprintf(" %q", e.Resource)
	}
	if e.Total == 1 {
		nodes = "node"
	}
	text := fmt.Sprintf("redlock: %s%s: %s (%d yes, %d no, %d failed of %d %s)",
		e.Op, about, plain(e.verdict), e.Yes, e.No, e.Failed, e.Total, nodes)
	if causes := e.Unwrap()[1:]; len(causes) > 0 {
		text += ": " + oneLine(causes)
	}
	return text
}

var (
	errTooLate    = errors.New("the answers came too late to be trusted (a longer TTL leaves more time)")
	errGivenToken = errors.New("under the token that was given (Resume goes on with it)")
)

// Unwrap returns the verdict, a hint where the counts do not explain it, the
// context's error and the nodes' errors. What there is none of is left out.
func (e *QuorumError) Unwrap() []error {
	var hint error
	switch {
	case errors.Is(e.verdict, ErrNoQuorum) && e.Yes >= majority(e.Total):
		hint = errTooLate
	case errors.Is(e.verdict, ErrAlreadyHeld):
		hint = errGivenToken
	}
	errs := []error{e.verdict, hint, e.ended, e.nodes.ErrorOrNil()}
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// NodeError is the failure of one node, by its name.
type NodeError struct {
	Node string // host:port[/db], unix:path, or sentinel:<master name>; with its place if another has that name
	Err  error
}

func (e *NodeError) Error() string {
	if errors.As(e.Err, new(*ConfigError)) {
		return plain(e.Err) // which names the node
	}
	return e.Node + ": " + e.Err.Error()
}

func (e *NodeError) Unwrap() error { return e.Err }

// oneLine joins errors, for a log. Some repeat what a server or a user's code says,
// on several lines.
func oneLine(errs []error) string {
	texts := make([]string, len(errs))
	for i, err := range errs {
		texts[i] = strings.Join(strings.FieldsFunc(err.Error(), unicode.IsControl), " ")
	}
	return strings.Join(texts, "; ")
}

// plain is the text of an error that stands inside another one of this library.
func plain(err error) string { return strings.TrimPrefix(err.Error(), "redlock: ") }

// formatAs prints in place of a value what may be shown of it.
func formatAs(f fmt.State, verb rune, shown any) { fmt.Fprintf(f, fmt.FormatString(f, verb), shown) }
