package redlock

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/settings"
)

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
func (c *Config) UnmarshalJSON(data []byte) error {
	value, err := settings.DecodeJSON(data, "config")
	if err != nil {
		return configError(err)
	}
	return c.set(value)
}

// UnmarshalYAML decodes a YAML mapping by the rules of [Config.UnmarshalJSON].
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
