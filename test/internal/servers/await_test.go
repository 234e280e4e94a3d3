package servers

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A wait whose deadline interrupts a check still reports the condition that was unmet.
func TestAwait_Interrupted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		unmet := errors.New("not ready")
		err := await(t.Context(), func(ctx context.Context) error {
			time.Sleep(time.Second)
			return cmp.Or(ctx.Err(), unmet)
		})
		require.ErrorIs(t, err, unmet, context.DeadlineExceeded)
	})
}
