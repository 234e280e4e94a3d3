package redlock_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/redlock"
)

// A lock whose key a majority has lost stays lost, in whatever order its manager reaches them again.
// It takes the flags of TestSimulation.
func TestSimulation_Revival(t *testing.T) {
	t.Parallel()
	forEachSeed(t, func(t *testing.T, seed uint64) {
		rng := simRand{rand.New(rand.NewPCG(seed, 2))}
		bubble(t, simPick(rng, 3, 5), redlock.Config{}, func(t *testing.T, r *rig) {
			holder := r.newProcess(redlock.Config{})
			lock := r.mustLock(holder.Manager, "a", renewedLocks[simPick(rng, "plain", "fenced", "token", "no expiry")]...)
			faketime.Advance(rng.upTo(20 * time.Second))
			wiped := rng.Perm(len(r.nodes))[:len(r.nodes)/2+1]
			for _, i := range wiped {
				holder.paths[i].Reject(true)
				r.nodes[i].StartEmpty()
			}
			r.mustUnlock(r.mustLock(r.Manager, "a"))
			until := lock.Until()
			for _, i := range wiped {
				holder.paths[i].Reject(false)
				faketime.Advance(rng.upTo(2 * time.Second))
				if held, _ := lock.IsHeld(t.Context()); held || lock.Until().After(until) {
					t.Fatalf("seed %d: the lock was confirmed after another process had held it", seed)
				}
			}
			faketime.Advance(15 * time.Second) // for the keys of a caller-chosen token to expire too
			if err := lock.Err(); !errors.Is(err, redlock.ErrNotHeld) {
				t.Errorf("seed %d: Err = %v, want ErrNotHeld", seed, err)
			}
		})
	})
}
