package bench

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
)

// The conditions of [MeasureRecipes].
const (
	RecipeRTT     = 20 * time.Millisecond
	RecipeSamples = 15
)

// Recipes holds median latencies on five nodes that are [RecipeRTT] away.
type Recipes struct {
	HandOff      time.Duration // from Unlock until Lock returns on another manager
	LeaderChange time.Duration // from Resign until another manager leads
	OneResource  time.Duration // TryLock of a free resource, which takes one round trip
	TenResources time.Duration // LockAll of ten free resources
}

// MeasureRecipes measures the recipes and their baselines in alternating turns.
func MeasureRecipes(tb testing.TB) Recipes {
	tb.Helper()
	var cfg redlock.Config
	for _, s := range Start(tb, 0).Servers {
		cfg.Nodes = append(cfg.Nodes, redlock.Addr("127.0.0.1", proxy.StartRelay(tb, s.Addr, RecipeRTT).Port))
	}
	from := newManager(tb, cfg)
	to := newManager(tb, cfg)
	var handOffs, changes, ones, tens []time.Duration
	for i := range RecipeSamples {
		handOffs = append(handOffs, timeHandOff(tb, from, to, fmt.Sprint("handoff-", i)))
		changes = append(changes, timeLeaderChange(tb, from, to, fmt.Sprint("leader-", i)))
		ones = append(ones, timeOne(tb, from, fmt.Sprint("one-", i)))
		tens = append(tens, timeTen(tb, from, fmt.Sprint("ten-", i)))
	}
	return Recipes{Median(handOffs), Median(changes), Median(ones), Median(tens)}
}

// settleTime lets a waiter fail its first attempt and subscribe.
const settleTime = 8 * RecipeRTT

func timeHandOff(tb testing.TB, from, to *redlock.Manager, name string) time.Duration {
	held, err := from.TryLock(tb.Context(), name)
	require.NoError(tb, err)
	var acquired time.Time
	done := make(chan error, 1)
	go func() {
		done <- to.Do(tb.Context(), name, func(context.Context, *redlock.Lock) error {
			acquired = time.Now()
			return nil
		})
	}()
	time.Sleep(settleTime)
	start := time.Now()
	require.NoError(tb, held.Unlock(tb.Context()))
	require.NoError(tb, <-done)
	return acquired.Sub(start)
}

func timeLeaderChange(tb testing.TB, from, to *redlock.Manager, name string) time.Duration {
	var campaigns sync.WaitGroup
	defer campaigns.Wait()
	ctx, cancel := context.WithTimeout(tb.Context(), TTL)
	defer cancel()
	// campaign returns a function that waits for the start of a term.
	campaign := func(e *recipes.Election) func() time.Time {
		elected := make(chan time.Time, 1)
		failed := make(chan error, 1)
		campaigns.Go(func() {
			failed <- e.Run(ctx, func(term context.Context, _ *redlock.Lock) error {
				elected <- time.Now()
				<-term.Done()
				return nil
			})
		})
		return func() (at time.Time) {
			select {
			case at = <-elected:
			case err := <-failed:
				tb.Fatal("not elected: ", err)
			}
			return at
		}
	}
	leader := recipes.NewElection(from, name)
	awaitLeader := campaign(leader)
	awaitLeader()
	awaitSuccessor := campaign(recipes.NewElection(to, name))
	time.Sleep(settleTime)
	start := time.Now()
	leader.Resign()
	return awaitSuccessor().Sub(start)
}

func timeOne(tb testing.TB, m *redlock.Manager, name string) time.Duration {
	start := time.Now()
	lock, err := m.TryLock(tb.Context(), name)
	elapsed := time.Since(start)
	require.NoError(tb, err)
	require.NoError(tb, lock.Unlock(tb.Context()))
	return elapsed
}

func timeTen(tb testing.TB, m *redlock.Manager, prefix string) time.Duration {
	names := make([]string, 10)
	for i := range names {
		names[i] = fmt.Sprint(prefix, "-", i)
	}
	start := time.Now()
	group, err := recipes.LockAll(tb.Context(), m, names)
	elapsed := time.Since(start)
	require.NoError(tb, err)
	require.NoError(tb, group.Unlock(tb.Context()))
	return elapsed
}
