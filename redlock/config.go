package redlock

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/settings"
)

const (
	maxResource = 1024 // bytes
	maxOwner    = 256  // bytes
	maxNote     = 64   // bytes
	maxPermits  = 1024
)

// Config configures a [Manager]. A zero field means its default.
//
// Each duration needs its unit, as in 30*time.Second, because a bare number means nanoseconds. [New] rejects a TTL
// below 100µs. If another positive duration is so short, but is otherwise valid, New logs a warning; see [WithLogger].
// The arguments of [WithWait] and [Lock.ExtendBy] are not checked for a unit.
//
// A Config can be decoded from JSON or YAML, with the field names in snake case (node_timeout) and
// durations as for [ParseDuration]. Printing or encoding it omits credentials.
//
// A decoder that fills the fields by itself, as TOML packages, viper, koanf and the tag yaml:",inline" do, finds no
// field for a setting such as key_prefix. New then returns an error, but it cannot notice a misspelled key. The
// example "Loader" and "Other decoders" in docs/configuration.md show what to do instead.
type Config struct {
	// Nodes are the independent servers that vote. A lock needs more than half of them, so an odd
	// number is best. If Nodes is nil, the default is redis://localhost:6379, and New logs a
	// warning. An empty non-nil list is an error, as are more than 1,000 nodes.
	Nodes []Node

	// TTL is how long the nodes keep a lock that is acquired without WithTTL. It is rounded up to
	// whole milliseconds. The default is 10s.
	TTL time.Duration

	// NodeTimeout, if set, limits a call's wait for a node's reply, including any time spent connecting.
	// It is best left unset, unless replies take longer than a second. It does not limit the wait for a grace period.
	// If you set it, keep the TTL at least ten times as long, or one silent connection can end a renewed lock.
	//
	// By default, a call waits for a majority for half the lock's TTL, at most 2s, and then for the
	// other nodes, if it needs them, for a twentieth of the TTL, between 25ms and 250ms. If no
	// majority replies, it waits up to [Node.ConnectTimeout] for working connections, and retries once.
	//
	// If it is set, neither a call nor the release of Do waits for a server that is down, unless the only node is an
	// existing client. [Node.Replicas] must acknowledge each write within three quarters of the timeout. An unresponsive
	// connection is replaced after four times the timeout, or a second if that is longer.
	//
	// An automatic renewal normally accepts later replies, so a lock can survive while calls time out. A call of Extend or
	// ExtendBy ends such an overdue renewal, however. While replies are slow, frequent extensions can therefore
	// make a renewed lock expire.
	NodeTimeout time.Duration

	// RetryDelayMin and RetryDelayMax bound the random backoff of a waiting Lock call that
	// nothing wakes. From the fourth attempt on, the backoff grows by their mean, up to five
	// times. The defaults are 100ms and 300ms.
	RetryDelayMin, RetryDelayMax time.Duration

	// Attempts limits the attempts of Lock; see WithAttempts. The default is no limit.
	Attempts int

	// DriftFactor is the allowance for clock drift, as a fraction of the TTL in [0, 1). That share
	// and another 2ms are subtracted from the validity. The default is 0.01.
	DriftFactor float64

	// Margin is subtracted from the validity so that in-flight work can finish. It applies to all locks of
	// the manager. The default is 0.
	//
	// A margin shortens the outage that a lock survives, so add twice the margin to the TTL, and to each
	// [WithTTL]. If the result exceeds a RestartGuard, first follow "Raising the guard" in docs/operations.md.
	Margin time.Duration

	// KeyPrefix is prepended to resource names to form Redis keys. It has at most 64 KiB.
	// The default is none.
	KeyPrefix string

	// Owner labels this manager's tokens, so that Inspect can show who holds a lock. It has at most
	// 256 bytes. The default is the host name and process ID.
	Owner string

	// AutoRenew applies WithAutoRenew to every lock.
	AutoRenew bool

	// RenewInterval is the time between renewals. It may be at most half of a lock's validity.
	// The default is a third of the lock's TTL, within that limit. A lock is always renewed at
	// least once a minute.
	RenewInterval time.Duration

	// RestartGuard is how long a node is quarantined after a restart, a promotion or a loss of data,
	// so that it cannot grant a lock that it has forgotten. It is also the longest allowed TTL.
	// All processes that share locks need the same value. A new deployment waits for it once, or
	// calls [Manager.Admit]. It is not supported on a Redis Cluster.
	//
	// The default is no guard. Such a node then has a grace period of 2 to 5s, in which the locks that it has lost
	// end early. Set a guard if a holder needs its whole TTL.
	RestartGuard time.Duration

	// AllowEviction accepts a server with any maxmemory-policy, without a warning. Set it only if the locks merely save
	// work, because an evicted lock can get a second holder. By default, a server that has a memory limit and
	// volatile-ttl, an LFU policy or a random one does not vote, and any other policy but noeviction causes a warning.
	// The policy is read when the manager connects. If it changes, a server or a cluster that the manager has accepted
	// keeps its vote. A single server then causes a warning at the next reconnection.
	AllowEviction bool

	// ConfigKeys lets [New] refuse a setting that a decoder has dropped. It is not for use by programs.
	settings.ConfigKeys `mapstructure:",squash" koanf:",squash" yaml:",inline" ignored:"true"`
}

// withDefaults validates c and returns a copy with the defaults filled in. NodeTimeout and
// RenewInterval stay 0, because their defaults depend on each lock's TTL.
func (c Config) withDefaults() (Config, error) {
	if err := settings.CheckDropped(c.ConfigKeys, "", c.places()); err != nil {
		return c, configError(err)
	}
	if c.Nodes == nil {
		c.Nodes = []Node{{Port: 6379}}
	}
	nodes, err := settings.ParseNodes(c.Nodes)
	if err == nil {
		err = settings.CheckDistinct(nodes)
	}
	c.Nodes = nodesOf(nodes)
	c.TTL = cmp.Or(c.TTL, 10*time.Second)
	c.NodeTimeout = min(c.NodeTimeout, maxNodeTimeout)
	c.RetryDelayMin = cmp.Or(c.RetryDelayMin, settings.DefaultRetryDelayMin)
	c.RetryDelayMax = cmp.Or(c.RetryDelayMax, settings.DefaultRetryDelayMax)
	c.DriftFactor = cmp.Or(c.DriftFactor, settings.DefaultDriftFactor)
	if c.Owner == "" {
		host, _ := os.Hostname()
		c.Owner = fmt.Sprintf("%.200s:%d", cmp.Or(host, "unknown"), os.Getpid())
	}
	check := validator{configError(err)}
	for _, d := range c.durations() {
		check.that(d.value >= 0, d.field, "expected 0 (the default) or more, got %v", d.value)
	}
	check.that(c.Attempts >= 0, "attempts", "expected 0 (no limit) or more, got %d", c.Attempts)
	check.that(c.DriftFactor >= 0 && c.DriftFactor < 1, "drift_factor",
		"expected 0 or more and less than 1, got %v", c.DriftFactor)
	check.that(len(c.KeyPrefix) <= settings.MaxValue, "key_prefix", "too long; the limit is %d bytes", settings.MaxValue)
	check.add(checkNotReserved("key_prefix", c.KeyPrefix))
	check.that(len(c.Owner) <= maxOwner, "owner", "expected %d bytes at most, got %d", maxOwner, len(c.Owner))
	check.that(!strings.ContainsFunc(c.Owner, unicode.IsControl), "owner", "must not contain control characters")
	check.that(c.RetryDelayMin <= c.RetryDelayMax, "retry_delay_min",
		"expected retry_delay_max (%v) at most, got %v", c.RetryDelayMax, c.RetryDelayMin)
	for i, n := range c.Nodes {
		masterTLS := n.TLS || n.TLSConfig != nil
		exposed := masterTLS && n.SentinelPassword != "" && !n.SentinelTLS && !n.SentinelPlaintext
		check.that(!exposed, settings.AtIndex("nodes", i)+".sentinel_tls",
			"TLS covers only the master, so the Sentinels' password would be sent unencrypted; "+
				"set it to true and list their TLS ports, or accept that with false (in Go, SentinelPlaintext)")
		check.that(c.RestartGuard == 0 || n.Cluster == nil, "restart_guard",
			"not supported on a cluster (nodes[%d]): locks move between shards with their slots, "+
				"so a per-server quarantine cannot cover them", i)
	}
	c.TTL, err = c.usableTTL(c.TTL)
	return c, cmp.Or(check.err, err, c.checkInterval(c.TTL))
}

// ownerWith returns the label for the token of a lock with the given [WithOwnerNote]. It is shared if there is none.
func (c *Config) ownerWith(note string) *string {
	if note == "" {
		return &c.Owner
	}
	suffix := " (" + note + ")"
	label := strings.ToValidUTF8(c.Owner[:min(len(c.Owner), maxOwner-len(suffix))], "") + suffix
	return &label
}

// key returns the Redis key for resource. It is a copy, because the caller may reuse the memory of resource.
func (c *Config) key(resource string) (string, error) {
	switch {
	case resource == "":
		return "", configErrorf("resource", "must not be empty")
	case len(resource) > maxResource:
		return "", configErrorf("resource", "expected %d bytes at most, got %d", maxResource, len(resource))
	}
	key := c.KeyPrefix + resource
	if c.KeyPrefix == "" { // the concatenation has copied nothing
		key = strings.Clone(resource)
	}
	return key, checkNotReserved("resource", key)
}

// resource is the inverse of key. Its result shares the memory of key, and so may outlive a call.
func (c *Config) resource(key string) string { return strings.TrimPrefix(key, c.KeyPrefix) }

func checkNotReserved(field, key string) error {
	if strings.HasPrefix(key, node.ReservedPrefix) {
		return configErrorf(field, "keys that start with %q are reserved for the library", node.ReservedPrefix)
	}
	return nil
}

// checkUnit rejects a duration that was probably written without its unit.
func checkUnit(field string, d time.Duration) error {
	if err := settings.CheckUnit(d); err != nil {
		return configErrorf(field, "%v", err)
	}
	return nil
}

func (c *Config) maxTTL() time.Duration { return cmp.Or(c.RestartGuard, node.MaxTTL) }

// usableTTL rounds ttl up to whole milliseconds, and rejects one that is too long or leaves no validity.
func (c *Config) usableTTL(ttl time.Duration) (time.Duration, error) {
	if c.RestartGuard > 0 && ttl > c.RestartGuard {
		return 0, configErrorf("ttl", "expected %v at most, got %v; lower it or raise restart_guard", c.RestartGuard, ttl)
	}
	return c.usableUnguardedTTL(ttl)
}

// usableUnguardedTTL is like usableTTL, but ignores the restart guard.
func (c *Config) usableUnguardedTTL(ttl time.Duration) (time.Duration, error) {
	if ttl > node.MaxTTL {
		return 0, configErrorf("ttl", "expected %v at most, got %v", node.MaxTTL, ttl)
	}
	if err := checkUnit("ttl", ttl); err != nil {
		return 0, err
	}
	ttl = wholeMilliseconds(ttl)
	if c.validity(ttl) <= 0 {
		return 0, configErrorf("ttl", "expected more than the clock drift allowance (%v) plus margin (%v), got %v",
			drift(ttl, c.DriftFactor), c.Margin, ttl)
	}
	return ttl, nil
}

// longestInterval returns the longest renewal interval that leaves time to retry a failed renewal.
func (c *Config) longestInterval(ttl time.Duration) time.Duration {
	return c.validity(ttl) / 2
}

// checkInterval rejects a RenewInterval that is too long for ttl.
func (c *Config) checkInterval(ttl time.Duration) error {
	if most := c.longestInterval(ttl); c.RenewInterval > most {
		return configErrorf("renew_interval",
			"expected %v at most, half of the validity for a TTL of %v, got %v", most, ttl, c.RenewInterval)
	}
	return nil
}

// places returns pointers to the settings by their names in a file.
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
		"allow_eviction":  &c.AllowEviction,
	}
}

// A durationSetting is a duration with its name in a file.
type durationSetting struct {
	field string
	value time.Duration
}

// durations returns the durations of c and of its nodes, in a fixed order.
func (c *Config) durations() (all []durationSetting) {
	places := c.places()
	for _, field := range slices.Sorted(maps.Keys(places)) {
		if d, ok := places[field].(*time.Duration); ok {
			all = append(all, durationSetting{field, *d})
		}
	}
	for i, n := range c.Nodes {
		all = append(all, durationSetting{settings.AtIndex("nodes", i) + ".timeout", n.ConnectTimeout})
	}
	return all
}

// ParseDuration parses a duration as it is written in files, URIs and the flags of
// the redlock command: a number of seconds, such as 0.5, or a sequence of numbers
// with units, such as 250ms, 1h 30m or 2 days.
//
// The units are ns, us, ms, s, m, h, d (24 hours) and w (7 days), or their names,
// such as sec, min and hours. Case is ignored, but M is an error where it could
// mean months. As in [time.ParseDuration], a leading sign is allowed.
//
// All errors are of type [*ConfigError].
func ParseDuration(text string) (time.Duration, error) {
	d, err := settings.ParseDuration(text)
	if err != nil {
		return 0, configErrorf("duration", "%v", err)
	}
	return d, nil
}

// UnmarshalJSON decodes a JSON object whose keys are the field names in snake
// case, such as node_timeout. Durations have the syntax of [ParseDuration], and
// nodes can have any form accepted by [ParseNodes]. When called directly,
// UnmarshalJSON ignores a leading byte-order mark.
//
// A number that could mean milliseconds needs a unit: 1000 or more for ttl,
// renew_interval and restart_guard, and 10 or more for the other durations of c.
//
// An omitted key leaves its field unchanged, and null restores the default. An
// unknown key is an error, as are null for nodes, a second nodes key and any
// key repeated with a different value. All errors are of type
// [*ConfigError] and leave c unchanged.
//
// A document may be up to 1 MiB long. A key_prefix with a variable, quotation marks or an invisible character
// is refused as a likely mistake. To keep such a prefix, set it in Go.
func (c *Config) UnmarshalJSON(data []byte) error {
	value, err := settings.DecodeJSON(data, "config")
	if err != nil {
		return configError(err)
	}
	return c.set(value)
}

// UnmarshalYAML decodes a YAML mapping by the rules of [Config.UnmarshalJSON].
//
// Accept untrusted configuration only as JSON, because a YAML package can use much time and memory before the
// library sees the document.
func (c *Config) UnmarshalYAML(unmarshal func(any) error) error {
	value, err := settings.Decode(unmarshal, "config")
	if err != nil {
		return configError(err)
	}
	return c.set(value)
}

// set applies a decoded mapping to c. On error, c is unchanged.
func (c *Config) set(value any) error {
	if value == nil {
		return nil
	}
	updated := *c
	if err := settings.Read(value, updated.places()); err != nil {
		return configError(err)
	}
	if updated.KeyPrefix != c.KeyPrefix {
		if err := settings.CheckLiteral(updated.KeyPrefix, "key_prefix"); err != nil {
			return configError(err)
		}
	}
	*c = updated
	return nil
}

// encodable returns the non-zero settings by key.
func (c Config) encodable() map[string]any { return settings.Written(c.places()) }

// String returns the Config as JSON, without credentials.
func (c Config) String() string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(c.encodable()); err != nil {
		return "invalid config" // JSON cannot represent NaN or infinity
	}
	return strings.TrimSuffix(text.String(), "\n")
}

// MarshalJSON encodes the non-zero fields in the format of
// [Config.UnmarshalJSON]. Credentials are omitted; see [Node.MarshalJSON].
func (c Config) MarshalJSON() ([]byte, error) { return json.Marshal(c.encodable()) }

// MarshalYAML returns the mapping of [Config.MarshalJSON] for a YAML encoder.
func (c Config) MarshalYAML() (any, error) { return c.encodable(), nil }

// nodeList lets [settings.Read] decode Config.Nodes.
type nodeList []Node

// Set replaces the list with the result of ParseNodes.
func (l *nodeList) Set(value any) (err error) {
	*l, err = ParseNodes(value)
	return err
}
