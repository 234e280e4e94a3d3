package redlocktest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

func serve(ctx context.Context, m *redlock.Manager) error {
	return m.Do(ctx, "import", func(ctx context.Context, lock *redlock.Lock) error {
		<-ctx.Done() // the work of the service, which must stop when the lock is lost
		return ctx.Err()
	})
}

// The service stops when it loses its lock.
func TestService_LockLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in fake time: a minute takes milliseconds
		q := redlocktest.New(t, 5)
		time.AfterFunc(time.Minute, func() { q.Advance(time.Minute) }) // expire the keys on the nodes
		if err := serve(t.Context(), q.Manager); !errors.Is(err, redlock.ErrLost) {
			t.Errorf("serve = %v, want ErrLost", err)
		}
	})
}
