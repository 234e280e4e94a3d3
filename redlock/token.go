package redlock

import (
	"context"
	"fmt"
	"strings"
	"unicode"

	"github.com/redlock-go/redlock/internal/vote"
)

const maxToken = 512 // bytes

// checkToken validates a token that a caller has given.
func checkToken(token string) error {
	switch {
	case token == "":
		return configErrorf("token", "expected the token of a lock, got an empty one")
	case len(token) > maxToken:
		return configErrorf("token", "expected %d bytes at most, got %d", maxToken, len(token))
	case strings.ContainsFunc(token, unicode.IsControl):
		return configErrorf("token", "must not contain control characters")
	}
	return nil
}

// shorten returns enough of a token to recognize it, but too little to use it.
func shorten(token string) string {
	if token == "" {
		return ""
	}
	return token[:min(8, len(token)/4)] + "..."
}

// reserveToken waits until no other call of this manager uses the same given token for the key.
// It returns ErrAlreadyHeld if the manager holds the lock with that token.
func (a *acquisition) reserveToken(ctx context.Context) (unreserve func(), err error) {
	if a.opts.token == "" {
		return func() {}, nil
	}
	id := [2]string{a.key, a.opts.token}
	done := make(chan struct{})
	for {
		other, inUse := a.m.tokensInUse.LoadOrStore(id, done)
		if !inUse {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	unreserve = func() {
		a.m.tokensInUse.Delete(id)
		close(done)
	}
	if err := a.awaitPreviousUse(ctx); err != nil {
		unreserve()
		return nil, err
	}
	return unreserve, nil
}

// awaitPreviousUse waits until the release of an ended lock with the same token has been sent.
func (a *acquisition) awaitPreviousUse(ctx context.Context) error {
	for ctx.Err() == nil {
		previous := a.m.held.get(a.key)
		if previous == nil || previous.Token() != a.opts.token {
			return nil
		}
		if previous.Valid() {
			return fmt.Errorf("%w by this manager", ErrAlreadyHeld)
		}
		a.m.quorum.Sleep(ctx, vote.MinRoundTrip, nil)
	}
	return ctx.Err()
}
