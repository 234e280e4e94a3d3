// Package requirelock has the assertions about locks that all tests share. Like those of
// package require, each one stops the test when it fails.
package requirelock

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

// ConfigError requires that err is a [redlock.ConfigError] for field, and that its text
// contains every phrase.
func ConfigError(t testing.TB, err error, field string, phrases ...string) {
	t.Helper()
	if got := require.ErrorAs[*redlock.ConfigError](t, err).Field; got != field {
		t.Fatalf("error = %v, which is for the field %q, want %q", err, got, field)
	}
	require.ErrorContains(t, err, phrases...)
}

// Held requires that lock is valid and that the nodes confirm it.
func Held(t testing.TB, lock *redlock.Lock) {
	t.Helper()
	held, err := lock.IsHeld(t.Context())
	if !held || err != nil || !lock.Valid() {
		t.Fatalf("IsHeld = %v, %v and Err = %v, want a held lock", held, err, lock.Err())
	}
}

// Ended waits for the end of lock, and requires that cause is the reason.
func Ended(t testing.TB, lock *redlock.Lock, cause error) {
	t.Helper()
	require.Receive(t, "the end of the lock", lock.Done())
	require.ErrorIs(t, lock.Err(), cause, redlock.ErrNotHeld)
	require.Equal(t, "Valid", lock.Valid(), false)
	require.Equal(t, "Remaining", lock.Remaining(), 0)
}

// Locked requires that IsLocked returns want for resource.
func Locked(t testing.TB, m *redlock.Manager, resource string, want bool) {
	t.Helper()
	got, err := m.IsLocked(t.Context(), resource)
	if got != want || err != nil {
		t.Fatalf("IsLocked(%q) = %v, %v; want %v", resource, got, err, want)
	}
}

// Taken requires that TryLock fails for resource because it has a holder.
func Taken(t testing.TB, m *redlock.Manager, resource string) {
	t.Helper()
	_, err := m.TryLock(t.Context(), resource)
	require.ErrorIs(t, err, redlock.ErrTaken)
}
