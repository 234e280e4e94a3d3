package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/redlock-go/redlock/redlock"
)

// share lets both services read the invoice at once. Bob then holds it alone again.
func (s *story) share(ctx context.Context) error {
	if err := s.lock.Unlock(ctx); err != nil {
		return err
	}
	s.say("Both:   lock, err := m.Lock(ctx, %q, redlock.WithShared())", resource)
	alice, aliceErr := s.alice.Lock(ctx, resource, redlock.WithShared())
	bob, bobErr := s.bob.Lock(ctx, resource, redlock.WithShared())
	if errors.As(aliceErr, new(*redlock.ConfigError)) {
		s.say("Skipped: these servers refuse readers. See \"ACL permissions\" in docs/deployment.md.")
		return s.awaitTurn("Bob", s.wait(ctx, s.bob))
	}
	if err := errors.Join(aliceErr, bobErr); err != nil {
		return err
	}
	s.say("They hold it together. Bob unlocks, to lock it as a writer.")
	if err := bob.Unlock(ctx); err != nil {
		return err
	}
	if _, err := s.bob.TryLock(ctx, resource); !errors.Is(err, redlock.ErrTaken) {
		return errors.Join(fmt.Errorf("wanted ErrTaken for a writer while Alice reads %q", resource), err)
	}
	s.say("He has to wait until Alice, the last reader, unlocks.")
	next := s.wait(ctx, s.bob)
	if err := alice.Unlock(ctx); err != nil {
		return err
	}
	return s.awaitTurn("Bob", next)
}
