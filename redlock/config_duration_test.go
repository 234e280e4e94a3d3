package redlock_test

import (
	"fmt"
	"log/slog"
	"math"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// durationReaders are the places that take a duration.
var durationReaders = map[string]func(string) (time.Duration, error){
	"ParseDuration": redlock.ParseDuration,
	"file": func(text string) (time.Duration, error) {
		var cfg redlock.Config
		err := cfg.UnmarshalJSON(fmt.Appendf(nil, `{"ttl": %q}`, text))
		return cfg.TTL, err
	},
	"timeout":      durationParameter("timeout"),
	"dial_timeout": durationParameter("dial_timeout"),
}

func durationParameter(key string) func(string) (time.Duration, error) {
	return func(text string) (time.Duration, error) {
		n, err := redlock.ParseNode("redis://h?" + key + "=" + url.QueryEscape(text))
		return n.ConnectTimeout, err
	}
}

// A duration means the same everywhere.
func TestParseDuration_Valid(t *testing.T) {
	t.Parallel()
	for want, texts := range map[time.Duration][]string{
		time.Microsecond:       {"1us", "1µs", "1μs", "1000ns"},
		500 * time.Millisecond: {"0.5", ".5", "+.5s", "500ms", "500MS", "500 milliseconds"},
		30 * time.Second:       {"30", "30.", "30S", " 30 sec ", "'30s'", "30\u00a0Seconds", "15s15s"},
		5 * time.Minute:        {"5min", "5 MINS", "4M60S"},
		90 * time.Minute:       {"1h30m", "1h 30m", "1H30M", "1.5hr", "1 hour 30 minutes"},
		36 * time.Hour:         {"1.5d", "1D 12H", "1 day 12 hours"},
		7 * 24 * time.Hour:     {"1w", "7 days"},
		math.MaxInt64:          {time.Duration(math.MaxInt64).String()},
	} {
		for _, text := range texts {
			for name, read := range durationReaders {
				if got, err := read(text); got != want || err != nil {
					t.Errorf("%s: %q is %v, %v; want %v", name, text, got, err, want)
				}
			}
		}
	}
}

// Ambiguous text is rejected everywhere, with the cause.
func TestParseDuration_Invalid(t *testing.T) {
	t.Parallel()
	for cause, texts := range map[string][]string{
		"no unit":        {"1 5s", "1m30", "1 000ms", "1.5.5s", "1 5"},
		"months":         {"1M", "1M 2d", "1mo", "2 years"},
		"comma":          {"1,5s", "1,000ms"},
		"colon":          {"1:30"},
		"unknown unit":   {"5hush", "1e3s"},
		"out of range":   {"99999999999s", "106752d", "15251w", "15000w 15000w", "9223372036854775807ns1ns"},
		"not a duration": {"NaN", "Inf", "s", "1 m s", "1h-5m", "--5s", "hush"},
	} {
		for _, text := range texts {
			for name, read := range durationReaders {
				_, err := read(text)
				requireConfigCause(t, name+": "+text, err, cause)
			}
		}
	}
}

// A node's timeout that could mean milliseconds needs a unit. dial_timeout is in seconds, as in go-redis.
func TestParseNodes_TimeoutWithoutUnit(t *testing.T) {
	t.Parallel()
	for _, node := range []any{
		map[string]any{"host": "h", "timeout": 5000},
		map[string]any{"host": "h", "timeout": "1000"},
		"redis://h?timeout=5000",
	} {
		_, err := redlock.ParseNodes([]any{node})
		require.Equal(t, "the field", require.ErrorAs[*redlock.ConfigError](t, err).Field, "nodes[0].timeout")
		require.ErrorContains(t, err, "missing unit")
	}
	for query, want := range map[string]time.Duration{
		"timeout=999":       999 * time.Second,
		"timeout=5000ms":    5 * time.Second,
		"dial_timeout=5000": 5000 * time.Second,
	} {
		node, err := redlock.ParseNode("redis://h?" + query)
		require.NoError(t, err)
		require.Equal(t, query, node.ConnectTimeout, want)
	}
}

// A TTL or a limit without its unit is refused before anything is sent, with the number as it was given.
func TestDuration_MissingUnit(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "a")
		before := r.CommandCount()
		for _, d := range []time.Duration{1, 30, 86400, 99999} {
			cause := fmt.Sprintf("missing unit; %d means", d)
			_, err := redlock.New(redlock.Config{TTL: d})
			requirelock.ConfigError(t, err, "ttl", cause)
			requirelock.ConfigError(t, lock.Extend(t.Context(), d), "ttl", cause)
			for field, opt := range map[string]redlock.LockOption{
				"ttl": redlock.WithTTL(d), "WithMaxHold": redlock.WithMaxHold(d),
			} {
				requirelock.ConfigError(t, r.Do(t.Context(), "b", rig.NoWork, opt), field, cause)
				_, err = r.Resume(t.Context(), "b", "token", opt)
				requirelock.ConfigError(t, err, field, cause)
			}
		}
		require.Equal(t, "commands", r.CommandCount(), before)
	})
}

// The durations that callers compute may be as short as they like.
func TestDuration_Computed(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		lock, err := r.Lock(t.Context(), "a", redlock.WithWait(30))
		require.NoError(t, err)
		require.NoError(t, lock.ExtendBy(t.Context(), 30))
	})
}

// New accepts the other settings without their unit, and warns about each.
func TestNew_MissingUnit(t *testing.T) {
	t.Parallel()
	for d, warns := range map[time.Duration]bool{0: false, 3: true, 86400: true, 100 * time.Microsecond: false} {
		var log strings.Builder
		_, err := redlock.New(redlock.Config{
			Nodes:       []redlock.Node{{Host: "a", ConnectTimeout: d}},
			NodeTimeout: d, RetryDelayMin: d, RetryDelayMax: d, Margin: d, RenewInterval: d,
		}, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		require.NoError(t, err)
		for _, setting := range []string{
			"nodes[0].timeout", "node_timeout", "retry_delay_min", "retry_delay_max", "margin", "renew_interval",
		} {
			warning := `a unit such as time.Second" setting=` + setting
			require.Equal(t, "the log has "+warning, strings.Contains(log.String(), warning), warns)
		}
	}
}
