package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/spf13/pflag"

	"github.com/redlock-go/redlock/redlock"
)

// A configSource loads the configuration that the global flags or the environment select.
type configSource struct {
	nodes, file, keyPrefix singleValue
}

func newConfigSource(flags *pflag.FlagSet) *configSource {
	s := new(configSource)
	flags.Var(&s.nodes, "nodes", "comma-separated `URIs` of the Redis nodes (default $REDLOCK_NODES)")
	flags.Var(&s.file, "config", "JSON or YAML `file` with settings; its nodes replace $REDLOCK_NODES")
	flags.Var(&s.keyPrefix, "key-prefix", "the service's key `prefix`; it replaces the key_prefix of --config")
	return s
}

func (s *configSource) load() (cfg redlock.Config, err error) {
	environment := os.Getenv("REDLOCK_NODES")
	switch {
	case s.nodes.set && s.file.set:
		return cfg, errors.New("--nodes and --config cannot be combined")
	case s.file.set:
		var hasSettings bool // an empty file is more likely a failed deployment
		cfg, hasSettings, err = readConfig(s.file.text)
		if err == nil && hasSettings && cfg.Nodes == nil && environment != "" {
			cfg.Nodes, err = redlock.ParseNodes(environment)
		}
	case s.nodes.set:
		cfg.Nodes, err = redlock.ParseNodes(s.nodes.text)
	case environment != "":
		cfg.Nodes, err = redlock.ParseNodes(environment)
	default:
		return cfg, errors.New("no nodes: use --nodes, REDLOCK_NODES or --config")
	}
	if err == nil {
		err = checkExplicit(cfg.Nodes)
	}
	if err == nil && s.keyPrefix.set {
		err = setKeyPrefix(&cfg, s.keyPrefix.text)
	}
	if err != nil {
		return cfg, withStatus(statusConfig, err)
	}
	return cfg, nil
}

// setKeyPrefix applies --key-prefix, with the checks of a file.
func setKeyPrefix(cfg *redlock.Config, prefix string) error {
	if prefix == "" { // such as an unset variable
		return errors.New("--key-prefix: must not be empty")
	}
	file, _ := json.Marshal(map[string]string{"key_prefix": prefix}) // strings cannot fail
	if invalid, ok := errors.AsType[*redlock.ConfigError](new(redlock.Config).UnmarshalJSON(file)); ok {
		return fmt.Errorf("--key-prefix: %s", invalid.Msg)
	}
	cfg.KeyPrefix = prefix
	return nil
}

// checkExplicit rejects the library's default of localhost, with which each machine would lock
// against its own server.
func checkExplicit(nodes []redlock.Node) error {
	if len(nodes) == 0 {
		return errors.New("nodes: the configuration lists no nodes; a file with other settings can use REDLOCK_NODES")
	}
	for i, n := range nodes {
		if n.ImplicitHost {
			return fmt.Errorf("nodes[%d]: missing host; write localhost if you intend it", i)
		}
	}
	return nil
}

// withManager calls fn with a manager that logs nothing, and then closes it.
func withManager(cfg redlock.Config, fn func(*redlock.Manager) error, opts ...redlock.Option) error {
	m, err := redlock.New(cfg, append(opts, redlock.WithLogger(slog.New(slog.DiscardHandler)))...)
	if err != nil {
		return managerError(err)
	}
	defer func() { _ = m.Close(context.Background()) }() // remaining keys expire
	return fn(m)
}
