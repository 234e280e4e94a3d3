// Package failure decides what the error of a call means to those that repeat calls: the recipes and the
// command. An error can mean contention, an outage, a failover or a wrong setting. The package uses only the
// public API of package redlock.
package failure

import (
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/go-multierror"

	"github.com/redlock-go/redlock/redlock"
)

// A Class says whether an error can pass without a change of configuration.
type Class int

// The classes. The errors of a minority of the nodes do not count.
const (
	Transient Class = iota // an outage, contention, or no error
	Suspect                // nodes lead to the wrong server, such as a replica, as they do during a failover
	Permanent              // a wrong setting or argument, or a closed manager
)

// Classify returns the class of the error of a call.
func Classify(err error) Class {
	votes, voted := errors.AsType[*redlock.QuorumError](err)
	if !voted {
		if IsBadArgument(err) || errors.Is(err, redlock.ErrClosed) {
			return Permanent
		}
		return Transient
	}
	var badNodes, badSettings int
	failures, _ := errors.AsType[*multierror.Error](err)
	for _, failure := range failures.WrappedErrors() {
		if bad, ok := errors.AsType[*redlock.ConfigError](failure); ok {
			badNodes++
			if namesNodeSetting(bad) {
				badSettings++
			}
		}
	}
	switch tolerated := (votes.Total - 1) / 2; {
	case badSettings > tolerated:
		return Permanent
	case badNodes > tolerated:
		return Suspect
	}
	return Transient
}

// IsBadArgument reports whether a call has rejected an argument. Beside votes or ErrNoQuorum, a ConfigError is that of
// a node.
func IsBadArgument(err error) bool {
	ofNode := errors.As(err, new(*redlock.QuorumError)) || errors.Is(err, redlock.ErrNoQuorum)
	return errors.As(err, new(*redlock.ConfigError)) && !ofNode
}

// namesNodeSetting reports whether a node's error is about one of its settings, such as nodes[0].password.
// One about the node as a whole, such as its role, may pass with a failover.
func namesNodeSetting(bad *redlock.ConfigError) bool { return strings.Contains(bad.Field, ".") }

// IsContended reports whether err means that someone else has the lock. With a node down, that can
// be ErrNoQuorum although a majority has replied.
func IsContended(err error) bool {
	votes, ok := errors.AsType[*redlock.QuorumError](err)
	return errors.Is(err, redlock.ErrTaken) || ok && votes.No > 0 && votes.Yes+votes.No > votes.Total/2
}

// IsOutage reports whether a call has failed for a reason that may pass, such as a failover.
func IsOutage(err error) bool {
	return Classify(err) != Permanent && (errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, redlock.ErrNotHeld))
}

// failoverTime is how long errors may be [Suspect] before they count as permanent.
const failoverTime = 30 * time.Second

// A History follows the results of calls that are repeated through outages. The zero value is ready for use.
type History struct{ suspectSince time.Time }

// IsFatal records the error of a call, which may be nil, and reports whether repeating the call is pointless.
func (h *History) IsFatal(err error) bool {
	if class := Classify(err); class != Suspect {
		h.suspectSince = time.Time{}
		return class == Permanent
	}
	if h.suspectSince.IsZero() {
		h.suspectSince = time.Now()
	}
	return time.Since(h.suspectSince) > failoverTime
}

// InFailover reports whether the last error was [Suspect]. The next call must then not wait for a holder. It
// would not report that the nodes work again, and the next failover would seem to continue this one.
func (h *History) InFailover() bool { return !h.suspectSince.IsZero() }
