// Package require has the assertions that all tests share. Each one stops the test when it
// fails, so it must be called from the test's own goroutine.
//
// The assertions about locks are in package requirelock, because the packages below
// redlock cannot import it.
package require

import (
	"cmp"
	"errors"
	"strings"
	"testing"
	"time"
)

// NoError requires that err is nil.
func NoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("unexpected error: %v", err)
	}
}

// ErrorIs requires that err matches every target.
func ErrorIs(t testing.TB, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("error = %v, want %v", err, target)
		}
	}
}

// NotErrorIs requires that err matches no target.
func NotErrorIs(t testing.TB, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if errors.Is(err, target) {
			t.Fatalf("error = %v, want it not to match %v", err, target)
		}
	}
}

// ErrorAs requires that err contains an E, and returns it.
func ErrorAs[E error](t testing.TB, err error) E {
	t.Helper()
	target, ok := errors.AsType[E](err)
	if !ok {
		t.Fatalf("error = %v, want a %T", err, target)
	}
	return target
}

// ErrorContains requires that err is not nil and that its text contains every phrase.
func ErrorContains(t testing.TB, err error, phrases ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("error = nil, want one that contains %q", phrases)
		return
	}
	for _, phrase := range phrases {
		if !strings.Contains(err.Error(), phrase) {
			t.Fatalf("error = %v, want it to contain %q", err, phrase)
		}
	}
}

// Equal requires that got equals want. The failure names the value as what.
func Equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s = %v, want %v", what, got, want)
	}
}

// Between requires that low <= got <= high. The failure names the value as what.
func Between[T cmp.Ordered](t testing.TB, what string, got, low, high T) {
	t.Helper()
	if got < low || got > high {
		t.Fatalf("%s = %v, want %v to %v", what, got, low, high)
	}
}

// Deadline bounds every wait for an event. It only turns a hang into a failure, and is long
// enough not to depend on the speed of the machine.
const Deadline = 30 * time.Second

// Eventually calls check until it returns nil. After [Deadline] it fails with the last error.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	deadline := time.Now().Add(Deadline)
	for delay := time.Millisecond; ; delay = min(2*delay, 50*time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", Deadline, err)
		}
		time.Sleep(delay) //nolint:forbidigo // polling is the only way to wait for a server's state
	}
}

// Receive returns the next value from c, or the zero value if c is closed. After [Deadline]
// it fails, and names the value as what.
func Receive[T any](t testing.TB, what string, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(Deadline):
		t.Fatalf("timed out after %v waiting for %s", Deadline, what)
	}
	return value
}
