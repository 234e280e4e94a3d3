package docs_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	burntsushi "github.com/BurntSushi/toml"
	"github.com/caarlos0/env/v11"
	"github.com/kelseyhightower/envconfig"
	koanfjson "github.com/knadh/koanf/parsers/json"
	"github.com/knadh/koanf/providers/rawbytes"
	"github.com/knadh/koanf/v2"
	pelletier "github.com/pelletier/go-toml/v2"
	"github.com/spf13/viper"
	yamlv3 "gopkg.in/yaml.v3"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

type dict = map[string]any

// A loader writes settings in its format, and reads them with a decoder that fills the fields of a struct by itself.
type loader func(settings dict, to any) error

func through(marshal func(any) ([]byte, error), unmarshal func([]byte, any) error) loader {
	return func(settings dict, to any) error {
		data, err := marshal(settings)
		return cmp.Or(err, unmarshal(data, to))
	}
}

var loaders = map[string]loader{
	"viper": through(yamlv3.Marshal, func(data []byte, to any) error {
		v := viper.New()
		v.SetConfigType("yaml")
		return cmp.Or(v.ReadConfig(strings.NewReader(string(data))), v.Unmarshal(to))
	}),
	"koanf": through(json.Marshal, func(data []byte, to any) error {
		k := koanf.New(".")
		return cmp.Or(k.Load(rawbytes.Provider(data), koanfjson.Parser()), k.Unmarshal("", to))
	}),
	"BurntSushi/toml":   through(burntsushi.Marshal, burntsushi.Unmarshal),
	"pelletier/go-toml": through(pelletier.Marshal, pelletier.Unmarshal),
}

// newLoaded returns the error of New for the settings that load has read.
func newLoaded(t *testing.T, load loader, settings dict) error {
	t.Helper()
	var cfg redlock.Config
	require.NoError(t, load(settings, &cfg))
	_, err := redlock.New(cfg)
	return err
}

var droppedSettings = dict{
	"key_prefix": "lock:", "restart_guard": "30s", "node_timeout": "1s", "retry_delay_min": "10ms",
	"retry_delay_max": "1s", "drift_factor": 0.1, "auto_renew": true, "renew_interval": 2, "allow_eviction": true,
}

// New refuses each setting that a loader has dropped, and names the remedy.
func TestLoaders_Dropped(t *testing.T) {
	t.Parallel()
	for name, load := range loaders {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for key, value := range droppedSettings {
				requirelock.ConfigError(t, newLoaded(t, load, dict{key: value}), key, "Other decoders")
			}
			preset := redlock.Config{KeyPrefix: "dev:"}
			require.NoError(t, load(dict{"key_prefix": "prod:"}, &preset))
			_, err := redlock.New(preset)
			requirelock.ConfigError(t, err, "key_prefix", "Other decoders")
			for key, value := range (dict{
				"ssl": true, "ssl_cert_reqs": "none", "ssl_ca_certs": "/ca", "ssl_certfile": "/cert", "ssl_keyfile": "/key",
				"skip_verify": true, "tls_server_name": "a", "master_name": "m", "sentinel_username": "u",
				"sentinel_password": secret, "sentinel_tls": true, "client_name": "c", "timeout": 5,
			}) {
				err := newLoaded(t, load, dict{"nodes": []dict{{"host": "a"}, {"host": "b", key: value}}})
				requirelock.ConfigError(t, err, "nodes[1]."+key, "Other decoders")
				require.Equal(t, "the error has the password", strings.Contains(err.Error(), secret), false)
			}
		})
	}
}

// What a loader does read stays in force. A dropped default is no error, nor is a setting that the program has set.
func TestLoaders_Accepted(t *testing.T) {
	t.Parallel()
	for name, load := range loaders {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var cfg redlock.Config
			require.NoError(t, load(dict{
				"keyprefix": "lock:", "key_prefix": "lock:", "restart_guard": 0, "auto_renew": false,
				"retry_delay_min": "100ms", "retry_delay_max": 0.3, "drift_factor": 0.01, "node_timeout": "0ms",
				"nodes": []dict{
					{"host": "a", "tls": true, "ssl": true}, {"host": "b", "ssl": false},
					{"host": "c", "timeout": 2, "ssl_cert_reqs": "required"},
				},
			}, &cfg))
			require.Equal(t, "KeyPrefix", cfg.KeyPrefix, "lock:")
			require.Equal(t, "TLS", cfg.Nodes[0].TLS, true)
			openManager(t, cfg)
		})
	}
}

// The error warns that a prefix needs a stop, and does not offer to remove what protects a secret.
func TestLoaders_Advice(t *testing.T) {
	t.Parallel()
	load := loaders["viper"]
	require.ErrorContains(t, newLoaded(t, load, dict{"key_prefix": "a:"}), "all processes must stop")
	for key, removable := range map[string]bool{
		"ssl": false, "ssl_ca_certs": false, "tls_server_name": false, "sentinel_tls": false, "sentinel_password": false,
		"client_name": true,
	} {
		err := newLoaded(t, load, dict{"nodes": []dict{{"host": "a", key: "true"}}})
		require.Equal(t, "removal is offered by "+err.Error(), strings.Contains(err.Error(), "remove it"), removable)
	}
}

// A dropped guard is an error if it is longer than the program's own.
func TestLoaders_Guard(t *testing.T) {
	t.Parallel()
	for dropped, refused := range map[any]bool{"1m": true, 31: true, 60000: true, "30s": false, 20: false, 0: false} {
		cfg := redlock.Config{RestartGuard: 30 * time.Second}
		require.NoError(t, loaders["viper"](dict{"restart_guard": dropped}, &cfg))
		_, err := redlock.New(cfg)
		require.Equal(t, fmt.Sprint("a guard of ", dropped, " is refused"), err != nil, refused)
	}
}

// The fields that catch dropped settings stay out of envconfig's usage text.
func TestLoaders_Usage(t *testing.T) {
	t.Parallel()
	var app struct {
		Locks redlock.Config
		Redis redlock.Node
	}
	var usage strings.Builder
	require.NoError(t, envconfig.Usagef("app", &app, &usage, envconfig.DefaultListFormat))
	require.Equal(t, "the usage has KEYPREFIX", strings.Contains(usage.String(), "APP_LOCKS_KEYPREFIX"), true)
	require.Equal(t, "the usage has DROPPED", strings.Contains(usage.String(), "DROPPED"), false)
}

// The manual's remedy works with each loader.
func TestLoaders_Remedy(t *testing.T) {
	t.Parallel()
	for name, load := range loaders {
		var locks dict
		require.NoError(t, load(dict{"key_prefix": "lock:", "nodes": []dict{{"host": "a", "ssl": true}}}, &locks))
		var cfg redlock.Config
		require.NoError(t, through(json.Marshal, json.Unmarshal)(locks, &cfg))
		require.Equal(t, "KeyPrefix with "+name, cfg.KeyPrefix, "lock:")
		require.Equal(t, "TLS with "+name, cfg.Nodes[0].TLS, true)
		openManager(t, cfg)
	}
}

func TestLoaders_InlineYAML(t *testing.T) {
	t.Parallel()
	load := func(settings dict, to any) error {
		var app struct {
			Locks redlock.Config `yaml:",inline"`
		}
		err := through(yamlv3.Marshal, yamlv3.Unmarshal)(settings, &app)
		*to.(*redlock.Config) = app.Locks
		return err
	}
	for key, value := range droppedSettings {
		requirelock.ConfigError(t, newLoaded(t, load, dict{key: value}), key, "Other decoders")
	}
	require.NoError(t, newLoaded(t, load, dict{"nodes": []string{"rediss://a"}, "ttl": "30s"}))
}

func TestLoaders_Environment(t *testing.T) {
	t.Parallel()
	open := func(byFieldName bool, variables map[string]string) error {
		var app struct {
			Locks redlock.Config `envPrefix:"LOCKS_"`
			Redis redlock.Node   `envPrefix:"REDIS_"`
		}
		options := env.Options{Environment: variables, UseFieldNameByDefault: byFieldName}
		require.NoError(t, env.ParseWithOptions(&app, options))
		if app.Redis.Host != "" {
			app.Locks.Nodes = []redlock.Node{app.Redis}
		}
		require.Equal(t, "%#v has the password", strings.Contains(fmt.Sprintf("%#v", app), secret), false)
		_, err := redlock.New(app.Locks)
		return err
	}
	for key, value := range map[string]string{"nodes": "redis://:hush@a", "key_prefix": "a:", "restart_guard": "30s"} {
		err := open(false, map[string]string{"LOCKS_" + strings.ToUpper(key): value})
		requirelock.ConfigError(t, err, key, "the variable "+strings.ToUpper(key), "variables a prefix", "Other decoders")
	}
	requirelock.ConfigError(t, open(true, map[string]string{"REDIS_HOST": "a", "REDIS_SSL": "true"}), "nodes[0].ssl")
	require.NoError(t, open(true, map[string]string{"REDIS_HOST": "a", "REDIS_SSL": "false", "LOCKS_KEY_PREFIX": "lock:"}))
}
