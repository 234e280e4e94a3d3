package redlock

import (
	"encoding/json"
	"strings"

	"github.com/redlock-go/redlock/internal/settings"
)

// UnmarshalJSON reads a Config whose keys are the names of its fields in snake
// case. Durations are strings as for [time.ParseDuration], nodes are what
// [ParseNodes] takes. A key that is left out changes nothing, and null sets the
// default. An unknown key is an error, and so is null for nodes. Every error is
// a *ConfigError. Called with the text of a file, it also takes what package json
// does not: a byte-order mark.
func (c *Config) UnmarshalJSON(data []byte) error { return c.set(settings.DecodeJSON(data, "config")) }

// UnmarshalYAML is UnmarshalJSON for YAML.
func (c *Config) UnmarshalYAML(unmarshal func(any) error) error {
	return c.set(settings.Decode(unmarshal, "config"))
}

func (c *Config) set(given any, err error) error {
	read := *c // so that an error changes nothing
	if err == nil && given != nil {
		err = settings.Read(given, read.places())
	}
	if err == nil {
		*c = read
	}
	return configError(err)
}

func (c Config) file() map[string]any { return settings.Written(c.places()) }

// String is the Config as JSON, without the credentials of its nodes.
func (c Config) String() string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(c.file()); err != nil {
		return "invalid config" // a number that JSON has not: NaN
	}
	return strings.TrimSuffix(text.String(), "\n")
}

// MarshalJSON writes what UnmarshalJSON reads, less what a Node leaves out.
func (c Config) MarshalJSON() ([]byte, error) { return json.Marshal(c.file()) }

// MarshalYAML is MarshalJSON for YAML.
func (c Config) MarshalYAML() (any, error) { return c.file(), nil }

// UnmarshalJSON reads a URI, a pair [host, port] or a mapping; see
// [ParseNodes]. Every error is a *ConfigError.
func (n *Node) UnmarshalJSON(data []byte) error { return n.set(settings.DecodeJSON(data, "node")) }

// UnmarshalYAML is UnmarshalJSON for YAML.
func (n *Node) UnmarshalYAML(unmarshal func(any) error) error {
	return n.set(settings.Decode(unmarshal, "node"))
}

func (n *Node) set(given any, err error) error {
	read := settings.Node(*n)
	if err == nil && given != nil {
		read, err = settings.ParseNode(given, "node")
	}
	if err == nil {
		*n = Node(read)
	}
	return configError(err)
}

// MarshalJSON writes the mapping that UnmarshalJSON reads. User names,
// passwords, Credentials and the Dialer are left out, and so is all of TLS but
// that it is on: what is read back is the same node without these. A node made
// by [Client] cannot be read back.
func (n Node) MarshalJSON() ([]byte, error) { return json.Marshal(n.file()) }

// MarshalYAML is MarshalJSON for YAML.
func (n Node) MarshalYAML() (any, error) { return n.file(), nil }

// file is what may be shown of a Node.
func (n Node) file() any {
	name := n.String()
	switch {
	case name == invalidNode:
		return invalidNode
	case n.Client != nil:
		return map[string]any{"client": name}
	}
	return settings.Written(map[string]any{
		"host": n.Host, "port": n.Port, "socket": n.Socket, "db": n.DB, "tls": n.TLS || n.TLSConfig != nil,
		"sentinels": n.Sentinels, "master": n.Master, "sentinel_tls": n.SentinelTLS, "replicas": n.Replicas,
		"timeout": n.ConnectTimeout, "client_name": n.ClientName, "tls_server_name": n.ServerName,
	})
}
