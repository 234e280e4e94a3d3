package settings

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A decoder that fills a struct by itself finds no field for a key such as key_prefix, and drops it. The types here are
// embedded to catch those keys. Their values are refused and not applied, because a key prefix that took effect during
// a rollout would give two holders.
//
// The environment has fields of its own, because its decoders cannot fill an interface.

// ConfigKeys catches the settings of a Config.
//
//nolint:lll // a tag cannot be wrapped
type ConfigKeys struct {
	DroppedKeyPrefix     any `mapstructure:"key_prefix" koanf:"key_prefix" toml:"key_prefix,omitempty" yaml:"key_prefix,omitempty" json:"-"`
	DroppedRestartGuard  any `mapstructure:"restart_guard" koanf:"restart_guard" toml:"restart_guard,omitempty" yaml:"restart_guard,omitempty" json:"-"`
	DroppedNodeTimeout   any `mapstructure:"node_timeout" koanf:"node_timeout" toml:"node_timeout,omitempty" yaml:"node_timeout,omitempty" json:"-"`
	DroppedRetryDelayMin any `mapstructure:"retry_delay_min" koanf:"retry_delay_min" toml:"retry_delay_min,omitempty" yaml:"retry_delay_min,omitempty" json:"-"`
	DroppedRetryDelayMax any `mapstructure:"retry_delay_max" koanf:"retry_delay_max" toml:"retry_delay_max,omitempty" yaml:"retry_delay_max,omitempty" json:"-"`
	DroppedDriftFactor   any `mapstructure:"drift_factor" koanf:"drift_factor" toml:"drift_factor,omitempty" yaml:"drift_factor,omitempty" json:"-"`
	DroppedAutoRenew     any `mapstructure:"auto_renew" koanf:"auto_renew" toml:"auto_renew,omitempty" yaml:"auto_renew,omitempty" json:"-"`
	DroppedRenewInterval any `mapstructure:"renew_interval" koanf:"renew_interval" toml:"renew_interval,omitempty" yaml:"renew_interval,omitempty" json:"-"`
	DroppedAllowEviction any `mapstructure:"allow_eviction" koanf:"allow_eviction" toml:"allow_eviction,omitempty" yaml:"allow_eviction,omitempty" json:"-"`

	DroppedEnvNodes        secret `env:"NODES" envDefault:"" mapstructure:"-" koanf:"-" toml:"-" yaml:"-" json:"-"`
	DroppedEnvKeyPrefix    string `env:"KEY_PREFIX" envDefault:"" mapstructure:"-" koanf:"-" toml:"-" yaml:"-" json:"-"`
	DroppedEnvRestartGuard string `env:"RESTART_GUARD" envDefault:"" mapstructure:"-" koanf:"-" toml:"-" yaml:"-" json:"-"`
}

// NodeKeys catches the settings of a node.
//
//nolint:lll // a tag cannot be wrapped
type NodeKeys struct {
	DroppedSSL              any `mapstructure:"ssl" koanf:"ssl" toml:"ssl,omitempty" yaml:"ssl,omitempty" json:"-"`
	DroppedSSLCertReqs      any `mapstructure:"ssl_cert_reqs" koanf:"ssl_cert_reqs" toml:"ssl_cert_reqs,omitempty" yaml:"ssl_cert_reqs,omitempty" json:"-"`
	DroppedSSLCACerts       any `mapstructure:"ssl_ca_certs" koanf:"ssl_ca_certs" toml:"ssl_ca_certs,omitempty" yaml:"ssl_ca_certs,omitempty" json:"-"`
	DroppedSSLCertfile      any `mapstructure:"ssl_certfile" koanf:"ssl_certfile" toml:"ssl_certfile,omitempty" yaml:"ssl_certfile,omitempty" json:"-"`
	DroppedSSLKeyfile       any `mapstructure:"ssl_keyfile" koanf:"ssl_keyfile" toml:"ssl_keyfile,omitempty" yaml:"ssl_keyfile,omitempty" json:"-"`
	DroppedSkipVerify       any `mapstructure:"skip_verify" koanf:"skip_verify" toml:"skip_verify,omitempty" yaml:"skip_verify,omitempty" json:"-"`
	DroppedTLSServerName    any `mapstructure:"tls_server_name" koanf:"tls_server_name" toml:"tls_server_name,omitempty" yaml:"tls_server_name,omitempty" json:"-"`
	DroppedMasterName       any `mapstructure:"master_name" koanf:"master_name" toml:"master_name,omitempty" yaml:"master_name,omitempty" json:"-"`
	DroppedSentinelUsername any `mapstructure:"sentinel_username" koanf:"sentinel_username" toml:"sentinel_username,omitempty" yaml:"sentinel_username,omitempty" json:"-"`
	DroppedSentinelPassword any `mapstructure:"sentinel_password" koanf:"sentinel_password" toml:"sentinel_password,omitempty" yaml:"sentinel_password,omitempty" json:"-"`
	DroppedSentinelTLS      any `mapstructure:"sentinel_tls" koanf:"sentinel_tls" toml:"sentinel_tls,omitempty" yaml:"sentinel_tls,omitempty" json:"-"`
	DroppedClientName       any `mapstructure:"client_name" koanf:"client_name" toml:"client_name,omitempty" yaml:"client_name,omitempty" json:"-"`
	DroppedTimeout          any `mapstructure:"timeout" koanf:"timeout" toml:"timeout,omitempty" yaml:"timeout,omitempty" json:"-"`

	DroppedEnvSSL string `env:"SSL" envDefault:"" mapstructure:"-" koanf:"-" toml:"-" yaml:"-" json:"-"`
}

// A secret is a string that the verb %#v does not print.
type secret string

// GoString implements [fmt.GoStringer].
func (secret) GoString() string { return `""` }

// The defaults of the settings that a decoder can drop, unless they are zero.
const (
	DefaultRetryDelayMin  = 100 * time.Millisecond
	DefaultRetryDelayMax  = 300 * time.Millisecond
	DefaultDriftFactor    = 0.01
	DefaultConnectTimeout = 2 * time.Second
)

var defaults = map[string]any{
	"retry_delay_min": DefaultRetryDelayMin, "retry_delay_max": DefaultRetryDelayMax,
	"drift_factor": DefaultDriftFactor, "timeout": DefaultConnectTimeout,
}

// CheckDropped returns an error for the first setting in keys that is not in force in places.
func CheckDropped[K ConfigKeys | NodeKeys](keys K, field string, places map[string]any) error {
	for f, value := range reflect.ValueOf(keys).Fields() {
		variable := f.Tag.Get("env")
		key := cmp.Or(strings.ToLower(variable), f.Tag.Get("mapstructure"))
		if !value.IsZero() && !inForce(key, fmt.Sprint(value), reflect.ValueOf(places[key]).Elem()) {
			return errorf(joinField(field, key), `%s (see "Other decoders" in docs/configuration.md)`, advice(key, variable))
		}
	}
	return nil
}

// advice returns what to do about a dropped setting. variable is empty unless it comes from the environment.
func advice(key, variable string) string {
	text := "your decoder has dropped this setting; pass the settings through encoding/json"
	if variable != "" {
		text = "your decoder has dropped the variable " + variable + ", which may have a prefix; read it into a field of " +
			"your own, or if it is meant for something else, give this field's variables a prefix"
	}
	if variable == "" && !protectsSecrets(key) {
		text += ", or remove it to run without it"
	}
	if key == "key_prefix" {
		text += "; all processes must stop before a key prefix takes effect, or there are two holders"
	}
	return text
}

var protectsSecrets = regexp.MustCompile(`ssl|tls|skip_verify|password`).MatchString

// inForce reports whether a dropped value is the default, or the program seems to have applied it in another way.
func inForce(key, dropped string, actual reflect.Value) bool {
	if key == "key_prefix" { // the program's own default would give two holders
		return strings.Contains(actual.String(), dropped)
	}
	parsed := reflect.New(actual.Type())
	err := Read(map[string]any{key: dropped}, map[string]any{key: parsed.Interface()})
	dropped = strings.ToLower(dropped)
	isZero := slices.Contains([]string{"", "0", "false"}, dropped) || err == nil && parsed.Elem().IsZero()
	if key == "restart_guard" { // a shorter guard of the program's own would give two holders
		return isZero || err == nil && parsed.Elem().Int() <= actual.Int()
	}
	isDefault := parsed.Elem().Interface() == defaults[key] ||
		key == "ssl_cert_reqs" && strings.HasSuffix(dropped, "required")
	return !actual.IsZero() || isZero || isDefault
}

// rejectDropped is [CheckDropped] for a node that was given as a struct. A TLSConfig stands for all TLS options.
func (b *nodeBuilder) rejectDropped() {
	places := maps.Clone(b.targets)
	if b.node.TLSConfig != nil {
		for _, key := range []string{"ssl", "ssl_cert_reqs", "ssl_ca_certs", "ssl_certfile", "ssl_keyfile", "skip_verify"} {
			places[key] = &b.node.TLSConfig
		}
	}
	b.err = CheckDropped(b.node.NodeKeys, b.field, places)
}
