package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

var errNoQueue = errors.New("the waiter does not appear in the queue")

// arrivalGap separates the waiters. Inspect can show one that has reached only a minority of the nodes,
// and a waiter that arrives before it has reached the others may still overtake it.
const arrivalGap = 30 * time.Millisecond

// queueUp has more services wait for Bob's lock, one after the other. Bob then waits behind them.
func (s *story) queueUp(ctx context.Context) (err error) {
	names := []string{"Carol", "Dave", "Erin"}
	var turns []<-chan turn
	for i, name := range names {
		m, openErr := s.open(name)
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, m.Close(context.WithoutCancel(ctx))) }()
		s.say("%-7s lock, err := m.Lock(ctx, %q)", name+":", resource)
		turns = append(turns, s.wait(ctx, m))
		if err := s.awaitWaiters(ctx, names[:i+1]); errors.Is(err, errNoQueue) && s.memory == nil {
			s.say("Skipped: these servers refuse the queue. See \"ACL permissions\" in docs/deployment.md.")
			return nil
		} else if err != nil {
			return err
		}
		if err := s.sleep(ctx, arrivalGap); err != nil {
			return err
		}
	}
	s.say("m.Inspect reports the waiters %v. The nodes keep this queue for all processes.", names)
	s.say("Bob unlocks and calls m.Lock again at once. He goes to the back.")
	if err := s.lock.Unlock(ctx); err != nil {
		return err
	}
	turns = append(turns, s.wait(ctx, s.bob))
	for i, name := range append(names, "Bob") {
		if i > 0 {
			if err := s.lock.Unlock(ctx); err != nil {
				return err
			}
		}
		if err := s.awaitTurn(name, turns[i]); err != nil {
			return err
		}
	}
	return nil
}

// awaitWaiters extends the lock until the queue holds exactly the given services.
func (s *story) awaitWaiters(ctx context.Context, want []string) error {
	for start := time.Now(); ; {
		state, err := s.alice.Inspect(ctx, resource)
		if err := errors.Join(err, s.lock.Extend(ctx, 0)); err != nil || slices.Equal(state.Waiters, want) {
			return err
		}
		switch {
		case time.Since(start) < s.ttl:
		case state.Waiting == 0:
			return errNoQueue
		default:
			return fmt.Errorf("wanted the waiters %v, got %v", want, state.Waiters)
		}
		if err := s.sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// awaitTurn checks that a service is next. Anyone who overtook it would hold the lock for its whole TTL.
func (s *story) awaitTurn(name string, next <-chan turn) error {
	select {
	case turn := <-next:
		if turn.err == nil {
			s.lock = turn.lock
			s.say("%s has the lock.", name)
		}
		return turn.err
	case <-time.After(s.ttl / 2):
		return fmt.Errorf("%s was not next", name)
	}
}
