package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// Inspect reports the holder according to the majority, and the state of each node.
func TestInspect_Holder(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.NewManager(redlock.Config{Owner: "worker"}), "a")
		r.Nodes[2].Do("DEL", "a")
		faketime.Advance(4 * time.Second)
		state, err := r.Inspect(t.Context(), "a")
		want := redlock.NodeState{Token: lock.Token(), Owner: "worker", Remaining: 6 * time.Second}
		got := redlock.NodeState{Token: state.Token, Owner: state.Owner, Remaining: state.Remaining}
		require.NoError(t, err)
		require.Equal(t, "Locked", state.Locked, true)
		require.Equal(t, "Fence", state.Fence, 0)
		require.Equal(t, "holder", got, want)
		require.Equal(t, "len(Nodes)", len(state.Nodes), 3)
		want.Node = rig.NodeAddress(1)
		require.Equal(t, "Nodes[1]", state.Nodes[1], want)
		require.Equal(t, "Nodes[2]", state.Nodes[2], redlock.NodeState{Node: rig.NodeAddress(2)})
	})
}

// The majority determines the token, the remaining time and the fencing token that Inspect reports.
func TestInspect_Majority(t *testing.T) {
	t.Parallel()
	const s = time.Second
	long := strings.Repeat("x", 2000)
	for name, row := range map[string]struct {
		kept   []string // by each node: tokens
		ttl    []time.Duration
		locked bool
		token  string
		left   time.Duration
		fence  uint64
	}{
		"the majority's least":  {[]string{"x", "x", "x"}, []time.Duration{1 * s, 3 * s, 2 * s}, true, "x", 2 * s, 0},
		"a bare majority":       {[]string{"x", "x", "y"}, []time.Duration{1 * s, 3 * s, 9 * s}, true, "x", 1 * s, 0},
		"one without expiry":    {[]string{"x", "x", "x"}, []time.Duration{1 * s, 0, 2 * s}, true, "x", 2 * s, 0},
		"most without expiry":   {[]string{"x", "x", "x"}, []time.Duration{1 * s, 0, 0}, true, "x", -1, 0},
		"no majority for one":   {[]string{"x", "y", "z"}, []time.Duration{s, s, s}, true, "", 0, 0},
		"a minority":            {[]string{"x"}, []time.Duration{s}, false, "", 0, 0},
		"fences are the latest": {[]string{"x\x1f7", "x\x1f9", "x\x1f8"}, []time.Duration{s, s, s}, true, "x", s, 9},
		"the fence of a loser":  {[]string{"y\x1f9", "x\x1f5", "x\x1f5"}, []time.Duration{s, s, s}, true, "x", s, 5},
		"what is no lock":       {[]string{long, long}, []time.Duration{0, 0}, true, "", 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
				for i, value := range row.kept {
					r.Nodes[i].Set("a", value, row.ttl[i])
				}
				state, err := r.Inspect(t.Context(), "a")
				require.NoError(t, err)
				require.Equal(t, "Locked", state.Locked, row.locked)
				require.Equal(t, "Token", state.Token, row.token)
				require.Equal(t, "Fence", state.Fence, row.fence)
				require.Equal(t, "Remaining", max(state.Remaining, -1), row.left)
			})
		})
	}
}

// Without a quorum, Inspect returns the replies that it has together with ErrNoQuorum.
func TestInspect_NoQuorum(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(0, 0, 0)
		r.Nodes[0].Kill()
		if state, err := r.Inspect(t.Context(), "a"); state.Token != "mine" || state.Nodes[0].Err == nil || err != nil {
			t.Errorf("Inspect with a dead minority = %+v, %v; want the token and the error of node 0", state, err)
		}
		r.Nodes[1].Kill()
		state, err := r.Inspect(t.Context(), "a")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "Locked", state.Locked, false)
		require.Equal(t, "Nodes[2].Token", state.Nodes[2].Token, "mine")
		require.Equal(t, "Nodes[1] has an error", state.Nodes[1].Err != nil, true)
	})
}

// Printing a State escapes unprintable text in every field, exactly once.
func TestInspect_PrintEscapes(t *testing.T) {
	t.Parallel()
	for _, raw := range []string{"\x1b", "\n", "\x7f", "\u009b", "\u202e", "\xff"} {
		text := raw + "[2J and some more text"
		state := redlock.State{Resource: text, Token: text, Owner: text}
		state.Nodes = []redlock.NodeState{{Node: text, Token: text, Owner: text, Err: errors.New(text)}}
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q"} {
			if got := fmt.Sprintf(verb, state); strings.Contains(got, raw) || !strings.Contains(got, strconv.Quote(text)) {
				t.Errorf("%s of %q = %q, want it quoted once", verb, raw, got)
			}
		}
	}
	if got := fmt.Sprint(redlock.State{Resource: "café 1"}); !strings.HasPrefix(got, "{café 1 ") {
		t.Errorf("State prints as %s, want printable text unchanged", got)
	}
}

// Inspect returns at its deadline.
func TestInspect_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		_, err := r.Inspect(ctx, "a")
		return err
	})
}

// Inspect reports a free resource as not locked, whatever else is held.
func TestInspect_Free(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a")
		state, err := r.Inspect(t.Context(), "b")
		require.NoError(t, err)
		require.Equal(t, "Resource", state.Resource, "b")
		require.Equal(t, "Locked", state.Locked, false)
		require.Equal(t, "len(Nodes)", len(state.Nodes), 3)
	})
}

// A note follows the owner, which is shortened if necessary, so that List accepts the label.
func TestInspect_OwnerNote(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{Owner: strings.Repeat("é", 128)}, func(t *testing.T, r *rig.Rig) {
		r.MustLock(r.Manager, "a", redlock.WithOwnerNote("mark"))
		listing, err := r.List(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, "Owner", listing.Locks[0].Owner, strings.Repeat("é", 124)+" (mark)")
		for _, note := range []string{"", "a\n", strings.Repeat("a", 65)} {
			_, err := r.TryLock(t.Context(), "b", redlock.WithOwnerNote(note))
			require.Equal(t, "Field", require.ErrorAs[*redlock.ConfigError](t, err).Field, "WithOwnerNote")
		}
	})
}

// A redis.Nil from connecting is no reply, so Inspect does not call a held lock free. That also holds behind a hook
// that reads the arguments, and for the first connection.
func TestInspect_NilOnConnect(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]bool{"first connection": false, "later connection": true},
		func(t *testing.T, r *rig.Rig, connected bool) {
			r.MustLock(r.Manager, "a", redlock.WithTTL(time.Hour))
			var failing atomic.Bool
			onConnect := func(context.Context, *redis.Conn) error {
				if failing.Load() {
					return fmt.Errorf("reading the settings: %w", redis.Nil)
				}
				return nil
			}
			client := r.NewClient(redis.Options{ConnMaxLifetime: time.Second, OnConnect: onConnect})
			client.AddHook(rig.BeforeEach(func(cmd redis.Cmder) { cmd.Args() }))
			m := r.NewManager(rig.OnClient(client))
			if connected {
				requirelock.Locked(t, m, "a", true)
			}
			failing.Store(true)
			faketime.Advance(2 * time.Second)
			_, err := m.Inspect(t.Context(), "a")
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.ErrorContains(t, err, "redis.Nil")
			failing.Store(false)
			faketime.Advance(2 * time.Second)
			requirelock.Locked(t, m, "a", true)
		})
}
