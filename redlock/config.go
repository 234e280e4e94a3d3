package redlock

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/redlock-go/redlock/internal/settings"
)

// Config is what a file can say. In JSON and YAML its keys are the names of the
// fields in snake case, as node_timeout, and durations are written as for
// [time.ParseDuration]. Printed, logged or encoded, it shows its nodes without
// their credentials.
type Config struct {
	// Nodes are the servers that vote, independent of each other. Their number
	// is the N of every majority; an odd one is best. Defaults to
	// redis://localhost:6379; a list that is empty but not nil is an error.
	Nodes []Node

	TTL time.Duration // how long the nodes keep a lock without WithTTL; rounded up to whole milliseconds. Defaults to 10s.

	// NodeTimeout bounds the wait for one answer of one node. Defaults to a
	// twentieth of the TTL at hand, between 25ms and 250ms.
	NodeTimeout time.Duration

	// RetryDelayMin and RetryDelayMax bound the pause of a waiter that nothing
	// wakes, between two tries. From the fourth one on it is longer by their
	// mean each time, five times at most. Defaults to 100ms and 300ms.
	RetryDelayMin, RetryDelayMax time.Duration

	Attempts int // how often Lock asks the nodes, the first time included. Defaults to no limit.

	// DriftFactor is the part of a TTL by which the clocks of the nodes may
	// differ while it passes, in [0, 1). 2ms are always added. Defaults to
	// 0.01.
	DriftFactor float64

	Margin    time.Duration // is taken off the validity of a lock, on top of the drift. Defaults to none.
	KeyPrefix string        // stands in front of a resource's name in its key. Defaults to none.

	// Owner is a label in the tokens of this manager's locks, at most 256
	// bytes, for people who ask who holds a lock. Defaults to host name and
	// process id.
	Owner string

	AutoRenew bool // has every lock renewed, as WithAutoRenew does for one. Defaults to off.

	// RenewInterval is the time between two renewals, at most half of a TTL
	// less its drift and Margin. However long it is, a lock is renewed at least
	// once a minute. Defaults to a third of the lock's TTL, or to that half
	// where it is less.
	RenewInterval time.Duration

	// RestartGuard keeps a node out that may have forgotten locks, since it has
	// started anew, was promoted or lost its data: for as long as the longest lock
	// can last, which is this. No TTL may be longer, and no lock [WithNoExpiry].
	// Every process that takes the same locks needs the same value. A new
	// deployment waits for it once, or calls [Manager.Admit]. Defaults to off.
	RestartGuard time.Duration
}

// complete checks everything that can be checked before the first connection.
// It returns a copy with the defaults in place. NodeTimeout and RenewInterval may
// stay 0: their defaults depend on the TTL of the lock at hand.
func (c Config) complete() (Config, error) {
	if c.Nodes == nil {
		c.Nodes = []Node{Addr("localhost", 6379)}
	}
	nodes, err := settings.ParseNodes(c.Nodes)
	if err == nil {
		err = settings.CheckDistinct(nodes)
	}
	c.Nodes = nodesOf(nodes)
	c.TTL = cmp.Or(c.TTL, 10*time.Second)
	c.RetryDelayMin = cmp.Or(c.RetryDelayMin, 100*time.Millisecond)
	c.RetryDelayMax = cmp.Or(c.RetryDelayMax, 300*time.Millisecond)
	c.DriftFactor = cmp.Or(c.DriftFactor, 0.01)
	if c.Owner == "" {
		host, _ := os.Hostname()
		c.Owner = fmt.Sprintf("%.200s:%d", cmp.Or(host, "unknown"), os.Getpid())
	}
	is := checks{configError(err)}
	places := c.places()
	for _, field := range slices.Sorted(maps.Keys(places)) {
		if d, ok := places[field].(*time.Duration); ok {
			is.want(*d >= 0, field, "expected 0 (the default) or more, got %v", *d)
		}
	}
	is.want(c.Attempts >= 0, "attempts", "expected 0 (no limit) or more, got %d", c.Attempts)
	is.want(c.DriftFactor >= 0 && c.DriftFactor < 1, "drift_factor",
		"expected 0 or more and less than 1, got %v", c.DriftFactor)
	is.want(!strings.HasPrefix(c.KeyPrefix, reservedKeys), "key_prefix", reservedText)
	is.want(len(c.Owner) <= maxOwner, "owner", "expected %d bytes at most, got %d", maxOwner, len(c.Owner))
	is.want(!strings.ContainsFunc(c.Owner, unicode.IsControl), "owner",
		"expected printable text, got a control character in it")
	is.want(c.RetryDelayMin <= c.RetryDelayMax, "retry_delay_min",
		"expected retry_delay_max (%v) at most, got %v", c.RetryDelayMax, c.RetryDelayMin)
	c.TTL, err = c.usableTTL(c.TTL)
	return c, cmp.Or(is.err, err, c.checkInterval(c.TTL))
}

// usableTTL rounds ttl up to whole milliseconds, and refuses one that leaves no
// validity.
func (c *Config) usableTTL(ttl time.Duration) (time.Duration, error) {
	if most := cmp.Or(c.RestartGuard, maxTTL); ttl > most {
		return 0, configErrorf("ttl", "expected %v at most, got %v", most, ttl)
	}
	ttl = wholeMilliseconds(ttl)
	if validity(ttl, c.DriftFactor, c.Margin) <= 0 {
		return 0, configErrorf("ttl", "expected more than drift (%v) and margin (%v) take of it, got %v",
			drift(ttl, c.DriftFactor), c.Margin, ttl)
	}
	return ttl, nil
}

// longestInterval is half of the validity that a lock of the given TTL has: a
// renewal can fail once, and be made good.
func (c *Config) longestInterval(ttl time.Duration) time.Duration {
	return validity(ttl, c.DriftFactor, c.Margin) / 2
}

// checkInterval refuses to renew a lock of the given TTL too late.
func (c *Config) checkInterval(ttl time.Duration) error {
	if most := c.longestInterval(ttl); c.RenewInterval > most {
		return configErrorf("renew_interval",
			"expected %v at most, half of what drift and margin leave of a TTL of %v, got %v", most, ttl, c.RenewInterval)
	}
	return nil
}

// places are the settings by their names in a file.
func (c *Config) places() map[string]any {
	return map[string]any{
		"nodes":           (*nodeList)(&c.Nodes),
		"ttl":             &c.TTL,
		"node_timeout":    &c.NodeTimeout,
		"retry_delay_min": &c.RetryDelayMin,
		"retry_delay_max": &c.RetryDelayMax,
		"attempts":        &c.Attempts,
		"drift_factor":    &c.DriftFactor,
		"margin":          &c.Margin,
		"key_prefix":      &c.KeyPrefix,
		"owner":           &c.Owner,
		"auto_renew":      &c.AutoRenew,
		"renew_interval":  &c.RenewInterval,
		"restart_guard":   &c.RestartGuard,
	}
}
