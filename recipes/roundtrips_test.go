package recipes_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// A sample is one call whose round trips are counted.
type sample struct {
	ctx  context.Context
	n    *network
	m    *redlock.Manager // it is connected
	host *fakeredis.Host
	name string        // of a free resource
	held *redlock.Lock // of another resource

	start time.Time
}

// newSample returns a sample whose manager has all the connections that it can use.
func (n *network) newSample(name string) *sample {
	p := n.start(redlock.Config{})
	s := &sample{ctx: n.t.Context(), n: n, m: p.m, host: p.host, name: name}
	var err error
	s.held, err = s.m.Lock(s.ctx, "held:"+name)
	s.restart(err)
	var calls errgroup.Group
	for _, name := range s.ten() {
		calls.Go(func() error { return errOf(s.m.IsLocked(s.ctx, name)) })
		faketime.Sleep(time.Millisecond)
	}
	s.restart(calls.Wait())
	return s
}

// restart excludes what has happened so far from the count.
func (s *sample) restart(err error) {
	require.NoError(s.n.t, err)
	faketime.Sleep(100 * time.Millisecond) // for the slower nodes
	s.start = time.Now()
}

func (s *sample) do(opts ...redlock.LockOption) error { return s.m.Do(s.ctx, s.name, noWork, opts...) }

func (s *sample) lock(opts ...redlock.LockOption) error {
	return errOf(s.m.Lock(s.ctx, s.name, opts...))
}

func (s *sample) job(atLeastOnce bool) error {
	return errOf(recipes.Job{Manager: s.m, Name: s.name, Period: day, AtLeastOnce: atLeastOnce}.Run(s.ctx, noWork))
}

func (s *sample) message(atLeastOnce bool) error {
	return errOf(recipes.Job{Manager: s.m, Name: s.name, AtLeastOnce: atLeastOnce}.RunKey(s.ctx, s.name, noWork))
}

func (s *sample) once() error {
	return errOf(recipes.Once{Manager: s.m, Name: s.name, Period: day}.Do(s.ctx, noWork))
}

// takeTurns has 16 goroutines contend, and counts the mean of their turns.
func (s *sample) takeTurns(opts ...redlock.LockOption) error {
	const goroutines, turns = 16, 2
	var callers errgroup.Group
	for range goroutines {
		callers.Go(func() (err error) {
			for i := 0; i < turns && err == nil; i++ {
				err = s.do(opts...)
			}
			return err
		})
	}
	err := callers.Wait()
	s.start = time.Now().Add(-time.Since(s.start) / (goroutines * turns))
	return err
}

func (s *sample) ten() (names []string) {
	for i := range 10 {
		names = append(names, fmt.Sprint(s.name, "-", i))
	}
	return names
}

func noWork(context.Context, *redlock.Lock) error { return nil }

// again returns a call that is counted only when it is repeated.
func again(call func(*sample) error) func(*sample) error {
	return func(s *sample) error {
		s.restart(call(s))
		return call(s)
	}
}

// samples has the calls for each row of the manual's table.
var samples = map[string][]func(*sample) error{
	"Lock, TryLock, also with a fence, a token, permits or as a reader": {
		func(s *sample) error { return s.lock() },
		func(s *sample) error { return errOf(s.m.TryLock(s.ctx, s.name)) },
		func(s *sample) error { return s.lock(redlock.WithFence()) },
		func(s *sample) error { return s.lock(redlock.WithToken("mine")) },
		func(s *sample) error { return s.lock(redlock.WithPermits(3)) },
		func(s *sample) error { return s.lock(redlock.WithShared()) },
	},
	"Extend, ExtendBy, Unlock, IsHeld, IsLocked, Ping": {
		func(s *sample) error { return s.held.Extend(s.ctx, time.Minute) },
		func(s *sample) error { return s.held.ExtendBy(s.ctx, time.Minute) },
		func(s *sample) error { return s.held.Unlock(s.ctx) },
		func(s *sample) error { return errOf(s.held.IsHeld(s.ctx)) },
		func(s *sample) error { return errOf(s.m.IsLocked(s.ctx, s.name)) },
		func(s *sample) error { return s.m.Ping(s.ctx) },
	},
	"Resume": {func(s *sample) error {
		s.restart(s.held.Detach())
		return errOf(s.m.Resume(s.ctx, s.held.Resource(), s.held.Token()))
	}},
	"Do, also with a fence or as a reader; Semaphore.Do; a term of an Election": {
		func(s *sample) error { return s.do() },
		func(s *sample) error { return s.do(redlock.WithFence()) },
		func(s *sample) error { return s.do(redlock.WithShared()) },
		func(s *sample) error { return withPermit(s.ctx, s.m, noWork) },
		func(s *sample) error { return asLeader(s.ctx, s.m, noWork) },
	},
	"Do with WithNoExpiry": {func(s *sample) error { return s.do(redlock.WithNoExpiry()) }},
	"LockAll of ten":       {func(s *sample) error { return errOf(recipes.LockAll(s.ctx, s.m, s.ten())) }},
	"DoAll of ten": {func(s *sample) error {
		return recipes.DoAll(s.ctx, s.m, s.ten(), func(context.Context, *recipes.Group) error { return nil })
	}},
	"Inspect, Election.Leader": {
		func(s *sample) error { return errOf(s.m.Inspect(s.ctx, s.held.Resource())) },
		func(s *sample) error { return errOf(recipes.NewElection(s.m, s.held.Resource()).Leader(s.ctx)) },
	},
	"ForceUnlock":      {func(s *sample) error { return s.m.ForceUnlock(s.ctx, s.held.Resource()) }},
	"List of one lock": {func(s *sample) error { return errOf(s.m.List(s.ctx, s.held.Resource())) }},
	"ForceUnlockAll of one lock": {func(s *sample) error {
		return errOf(s.m.ForceUnlockAll(s.ctx, s.held.Resource()))
	}},
	"Admit":                             {func(s *sample) error { return s.m.Admit(s.ctx) }},
	"Close with one lock":               {func(s *sample) error { return s.m.Close(s.ctx) }},
	"A new message, at least once":      {func(s *sample) error { return s.message(true) }},
	"A new message, at most once":       {func(s *sample) error { return s.message(false) }},
	"A finished message, at least once": {again(func(s *sample) error { return s.message(true) })},
	"A run of a Job, at least once":     {func(s *sample) error { return s.job(true) }},
	"A run of a Job, at most once":      {func(s *sample) error { return s.job(false) }},
	"The first such trigger of another manager, which then remembers the mark": {func(s *sample) error {
		s.restart(errOf(recipes.Job{Manager: s.n.manager(), Name: s.name, Period: day}.Run(s.ctx, noWork)))
		return s.job(false)
	}},
	"Each turn of 16 goroutines on one key":    {func(s *sample) error { return s.takeTurns() }},
	"Each turn of 16 goroutines on one permit": {func(s *sample) error { return s.takeTurns(redlock.WithPermits(1)) }},
	"A trigger of any other Job that has run; Job.Status": {
		again(func(s *sample) error { return s.job(false) }),
		again(func(s *sample) error { return s.job(true) }),
		again(func(s *sample) error { return s.message(false) }),
		func(s *sample) error {
			s.restart(s.job(false))
			return errOf(recipes.Job{Manager: s.m, Name: s.name}.Status(s.ctx))
		},
	},
	"A run of a Once":                  {(*sample).once},
	"A trigger of a Once that has run": {again((*sample).once)},
}

// Each call takes the round trips that the manual lists, on one node and on three. The best of three calls counts,
// because a client sometimes sends two commands in two pipelines.
func TestRoundTrips(t *testing.T) {
	const distance = 20 * time.Millisecond
	rows := pages.Rows(t, "..", "Call", "Fewest possible", "By URI", "Through a client")
	require.Equal(t, "rows", len(rows), len(samples))
	for _, row := range rows {
		name := strings.ReplaceAll(row[0], "`", "")
		t.Run(name, func(t *testing.T) {
			require.Between(t, "calls", len(samples[name]), 1, math.MaxInt)
			onOneAndThree(t, func(t *testing.T, n *network) {
				n.setRoundTrip(distance)
				want := row[2]
				if n.onClients {
					want = row[3]
				}
				for i, call := range samples[name] {
					best := time.Hour
					for try := range 3 {
						s := n.newSample(fmt.Sprint("sample", i, try))
						require.NoError(t, call(s))
						best = min(best, time.Since(s.start))
					}
					if got := fmt.Sprint(int(best.Round(distance) / distance)); !slices.Contains(strings.Split(want, " or "), got) {
						t.Errorf("call %d takes %s round trips, want %s", i, got, want)
					}
				}
			})
		})
	}
}
