package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

const (
	// longTTL outlasts every wait of a test, so a key that disappears has been released.
	longTTL = 10 * require.Deadline

	// longTimeout outlasts every wait too, so a slow machine does not make a request fail.
	longTimeout = 2 * require.Deadline

	// shortTTL is a TTL that a test lets expire.
	shortTTL = 500 * time.Millisecond
)

// async calls call in a new goroutine. The channel receives its result.
func async[T any](call func() T) <-chan T {
	result := make(chan T, 1)
	go func() { result <- call() }()
	return result
}

// callWithDeadline returns the result of call. It fails the test if call waits for the node
// timeout or the TTL of a patient manager.
func callWithDeadline(t testing.TB, call func() error) error {
	t.Helper()
	return require.Receive(t, "the call", async(call))
}

// retryNoQuorum returns the first result of call other than ErrNoQuorum. It is for calls to
// healthy nodes with a short timeout or TTL, which a slow machine can exceed.
func retryNoQuorum(t testing.TB, call func(context.Context) error) (err error) {
	t.Helper()
	require.Eventually(t, func() error {
		err = call(t.Context())
		if errors.Is(err, redlock.ErrNoQuorum) {
			return err
		}
		return nil
	})
	return err
}
