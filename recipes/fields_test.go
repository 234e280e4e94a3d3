package recipes

import (
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// ttlError recognizes each way in which a manager rejects a TTL, and no other invalid argument.
func TestFields_TTL(t *testing.T) {
	for name, c := range map[string]struct {
		cfg      redlock.Config
		option   redlock.LockOption
		rejected bool
	}{
		"restart guard":  {redlock.Config{RestartGuard: time.Minute}, redlock.WithTTL(time.Hour), true},
		"margin":         {redlock.Config{Margin: time.Second}, redlock.WithTTL(time.Second), true},
		"renew interval": {redlock.Config{RenewInterval: time.Second}, redlock.WithTTL(time.Second), true},
		"other argument": {redlock.Config{}, redlock.WithWait(-1), false},
	} {
		m, err := redlock.New(c.cfg)
		require.NoError(t, err)
		_, err = m.TryLock(t.Context(), "a", c.option, redlock.WithAutoRenew()) // fails before it connects
		require.ErrorAs[*redlock.ConfigError](t, err)
		_, rejected := ttlError(err)
		require.Equal(t, "ttlError for "+name, rejected, c.rejected)
	}
}
