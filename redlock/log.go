package redlock

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/redlock-go/redlock/internal/settings"
)

// WithLogger sets the logger for node health, lost locks and configuration warnings. Without it, the warnings of
// [New], and those about a server that evicts keys or refuses INFO, go to [slog.Default], each once in a process.
// Nothing else is logged.
func WithLogger(logger *slog.Logger) Option { return optionFunc(func(m *Manager) { m.log = logger }) }

var (
	noLogger = slog.New(slog.DiscardHandler) // of a manager without WithLogger
	advised  sync.Map                        // the warnings that have gone to the default logger
)

// advise logs a warning about a setting. Without WithLogger, it goes to the default logger, but only once, because
// a process may have a manager for each request.
func (m *Manager) advise(msg string, args ...any) {
	if m.log != noLogger {
		m.log.Warn(msg, args...)
	} else if _, repeated := advised.LoadOrStore(fmt.Sprint(msg, args), true); !repeated {
		slog.Warn(msg, args...)
	}
}

// warnAboutSettings logs the settings that are valid, but are probably mistakes.
func (m *Manager) warnAboutSettings() {
	for i, n := range m.cfg.Nodes {
		if n.ImplicitHost {
			m.advise("redlock: no host is configured, so localhost is used; locks may not exclude other machines",
				"setting", settings.AtIndex("nodes", i))
		}
	}
	if n := len(m.cfg.Nodes); n%2 == 0 {
		m.advise(fmt.Sprintf("redlock: %d nodes tolerate no more failures than %d would; an odd number is better", n, n-1))
	}
	for _, d := range m.cfg.durations() {
		if err := settings.CheckUnit(d.value); err != nil {
			m.advise("redlock: "+err.Error(), "setting", d.field)
		}
	}
}

func (m *Manager) logNode(name string, level slog.Level, msg string, args []any) {
	args = append([]any{"node", name}, args...)
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			args[i] = configError(err)
		}
	}
	m.events.Add(func() { m.log.Log(context.Background(), level, msg, args...) })
}
