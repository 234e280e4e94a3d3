package integration

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// badTokens cannot be given to WithToken or Resume.
var badTokens = []string{"", strings.Repeat("x", 513), "a\nb", "\x1f", "a\u0085b"}

// A lock is stored under a caller-chosen token. A second acquire with that token returns
// ErrAlreadyHeld if a majority has it, and invalid tokens are rejected.
func TestWithToken_CallerChosen(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	ctx, m, other := t.Context(), q.manager(t, redlock.Config{}), q.manager(t, neverPolls)
	mine := redlock.WithToken("mine")
	lock := q.lock(t, m, mine)
	require.Equal(t, "Token", lock.Token(), "mine")
	for _, contender := range []*redlock.Manager{m, other} {
		_, err := contender.TryLock(ctx, lock.Resource(), mine)
		require.ErrorIs(t, err, redlock.ErrAlreadyHeld, redlock.ErrTaken)
		err = callWithDeadline(t, func() error { _, err := contender.Lock(ctx, lock.Resource(), mine); return err })
		require.ErrorIs(t, err, redlock.ErrAlreadyHeld)
	}
	q.wantEverywhere(t, lock.Resource(), "mine")
	require.NoError(t, lock.Unlock(ctx))
	q.wantFree(t, lock.Resource())
	again, err := m.Lock(ctx, lock.Resource(), mine)
	require.NoError(t, err)
	require.NoError(t, again.Unlock(ctx))

	split := newResource(t)
	q.put(t, split, "mine", longTTL, 0)
	q.put(t, split, "someone", longTTL, 1, 2)
	_, err = m.TryLock(ctx, split, mine)
	require.ErrorIs(t, err, redlock.ErrTaken)
	require.NotErrorIs(t, err, redlock.ErrAlreadyHeld)
	q.want(t, split, "mine", "someone", "someone")

	empty := newResource(t)
	q.put(t, empty, "", longTTL, 0, 1, 2)
	for _, token := range badTokens {
		_, err := m.TryLock(ctx, empty, redlock.WithToken(token))
		requirelock.ConfigError(t, err, "token")
		_, err = m.Resume(ctx, empty, token)
		requirelock.ConfigError(t, err, "token")
	}
	requirelock.ConfigError(t, m.Extend(ctx, new(redlock.Lock), 0), "lock")
}

// Each random token is unique and has at least 128 bits.
func TestWithToken_Default(t *testing.T) {
	t.Parallel()
	q := shared(t, 3)
	m, seen := q.manager(t, redlock.Config{}), map[string]bool{}
	for range 20 {
		lock := q.lock(t, m)
		random, _, _ := strings.Cut(lock.Token(), "@")
		if bits, err := hex.DecodeString(random); err != nil || len(bits) < 16 || seen[random] {
			t.Errorf("Token = %q (%v), want 128 new random bits", lock.Token(), err)
		}
		seen[random] = true
		require.NoError(t, lock.Unlock(t.Context()))
	}
}
