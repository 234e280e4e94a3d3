package simulation_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A lock whose key a majority has lost stays lost, in whatever order its manager reaches them again.
// It takes the flags of TestSimulation.
func TestSimulation_Revival(t *testing.T) {
	t.Parallel()
	forEachSeed(t, func(t *testing.T, seed uint64) {
		rng := simRand{rand.New(rand.NewPCG(seed, 2))}
		rig.Bubble(t, simPick(rng, 3, 5), redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			holder := r.NewProcess(redlock.Config{})
			lock := r.MustLock(holder.Manager, "a", rig.RenewedLocks[simPick(rng, "plain", "fenced", "token", "no expiry")]...)
			faketime.Advance(rng.upTo(20 * time.Second))
			wiped := rng.Perm(len(r.Nodes))[:len(r.Nodes)/2+1]
			for _, i := range wiped {
				holder.Paths[i].Reject(true)
				r.Nodes[i].StartEmpty()
			}
			r.MustUnlock(r.MustLock(r.Manager, "a"))
			until := lock.Until()
			for _, i := range wiped {
				holder.Paths[i].Reject(false)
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

// simSlowReply is the longest round trip of a slow node. It exceeds the wait for stragglers, but
// leaves time to connect within ConnectTimeout.
const simSlowReply = 350 * time.Millisecond

// newSimHolder returns a process with a renewed lock on "a". Half of them use go-redis clients.
func newSimHolder(r *rig.Rig, rng simRand) (*redlock.Lock, []*fakeredis.Path) {
	host := r.Net.NewHost()
	onClients := rng.chance(0.5)
	var cfg redlock.Config
	var paths []*fakeredis.Path
	for i, n := range r.Nodes {
		node := redlock.Node{Host: rig.NodeHost(i), Dialer: host.DialContext}
		if onClients {
			node = redlock.Client(r.NewClient(redis.Options{Addr: rig.NodeAddress(i), Dialer: host.DialContext}))
		}
		cfg.Nodes = append(cfg.Nodes, node)
		paths = append(paths, host.Path(n))
	}
	opts := rig.RenewedLocks[simPick(rng, "plain", "fenced", "token", "no expiry")]
	lock := r.MustLock(r.NewManager(cfg), "a", opts...)
	faketime.Advance(rng.upTo(20 * time.Second))
	return lock, paths
}

// restartEmpty restarts some nodes without their data. Half of the time, no manager can tell that they are new, because
// the grace period and its check would otherwise decide before any renewal does.
func restartEmpty(r *rig.Rig, rng simRand, nodes []int) {
	restart := simPick(rng, (*fakeredis.Node).StartEmpty, (*fakeredis.Node).ReviveEmpty)
	rig.Each(nodes, func(i int) { restart(r.Nodes[i]) })
}

// A lock stays lost if a majority goes down one node after another and returns empty, whichever of them
// its manager dials first, and even if one of them is slow.
func TestSimulation_Overlap(t *testing.T) {
	t.Parallel()
	forEachSeed(t, func(t *testing.T, seed uint64) {
		rng := simRand{rand.New(rand.NewPCG(seed, 3))}
		rig.Bubble(t, simPick(rng, 3, 5), redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			lock, paths := newSimHolder(r, rng)
			wiped := rng.Perm(len(r.Nodes))[:len(r.Nodes)/2+1]
			for _, i := range wiped {
				faketime.Advance(simPick(rng, 4*time.Second, 4*time.Second, rng.upTo(4*time.Second)))
				r.Nodes[i].Kill()
			}
			faketime.Advance(rng.upTo(3 * time.Second))
			if rng.chance(0.3) {
				paths[simPick(rng, wiped...)].SetDelay(0, simSlowReply)
			}
			restartEmpty(r, rng, wiped)
			r.MustUnlock(r.MustLock(r.Manager, "a"))

			until := lock.Until()
			for interval := rng.upTo(4 * time.Second); lock.Valid(); faketime.Advance(interval) {
				if held, _ := lock.IsHeld(t.Context()); held || lock.Until().After(until) {
					t.Fatalf("seed %d: the lock was confirmed after another process had held it", seed)
				}
			}
			faketime.Advance(15 * time.Second) // for the keys of a caller-chosen token to expire too
		})
	})
}

// A lock survives, and can be extended, if a minority restarts empty and other nodes are slow.
func TestSimulation_SlowNode(t *testing.T) {
	t.Parallel()
	forEachSeed(t, func(t *testing.T, seed uint64) {
		rng := simRand{rand.New(rand.NewPCG(seed, 4))}
		rig.Bubble(t, simPick(rng, 3, 5), redlock.Config{}, func(t *testing.T, r *rig.Rig) {
			lock, paths := newSimHolder(r, rng)
			order := rng.Perm(len(r.Nodes))
			restarted, others := order[:len(order)/2], order[len(order)/2:]
			for _, i := range others[:1+rng.IntN(len(others))] {
				paths[i].SetDelay(0, simSlowReply-rng.upTo(simSlowReply))
			}
			restartEmpty(r, rng, restarted)
			if rng.chance(0.5) && lock.TTL() > 0 {
				require.NoError(t, lock.Extend(t.Context(), 0))
			}
			faketime.Advance(25 * time.Second)
			require.NoError(t, lock.Err())
			r.RequireKeys("a", len(r.Nodes))
			r.MustUnlock(lock)
			faketime.Advance(15 * time.Second) // for the keys of a caller-chosen token to expire too
			r.RequireKeys("a", 0)
		})
	})
}
