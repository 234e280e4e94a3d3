package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// requireListed checks the names that a call of List or ListAll reports.
func requireListed(
	t *testing.T, list func(context.Context, string) (redlock.Listing, error), prefix string, want ...string,
) redlock.Listing {
	t.Helper()
	listing, err := list(t.Context(), prefix)
	var got []string
	for _, lock := range listing.Locks {
		got = append(got, lock.Resource)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("prefix %q: listed %q, %v; want %q", prefix, got, err, want)
	}
	return listing
}

// List describes held locks, leftovers and the waiters of a semaphore in order, and omits the library's keys.
func TestList_Describes(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		worker := r.NewManager(redlock.Config{Owner: "worker"})
		fenced := r.MustLock(worker, "b", redlock.WithFence())
		r.MustLock(worker, "a", redlock.WithNoExpiry())
		r.MustLock(worker, "c")
		permit := r.MustLock(worker, "d", redlock.WithPermits(1))
		won := r.LockAsync(r.NewManager(redlock.Config{Owner: "next"}), "d", redlock.WithPermits(1))
		faketime.Advance(4 * time.Second)
		r.Nodes[0].Do("DEL", "b", "c")
		r.Nodes[1].Do("DEL", "c")

		const left = 6 * time.Second
		want := redlock.Listing{Locks: []redlock.ListedLock{
			{Resource: "a", Locked: true, Nodes: 3, Owner: "worker", Remaining: -time.Millisecond},
			{Resource: "b", Locked: true, Nodes: 2, Owner: "worker", Remaining: left, Fence: fenced.Fence()},
			{Resource: "c", Nodes: 1, Remaining: left},
			{Resource: "d", Waiting: 1, Waiters: []string{"next"}},
			{Resource: "d:0", Locked: true, Nodes: 3, Owner: "worker", Remaining: left},
		}}
		if got, err := r.ListAll(t.Context(), ""); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("ListAll = %+v, %v\nwant %+v", got, err, want)
		}
		requireListed(t, r.List, "d:", "d:0")
		r.MustUnlock(permit)
		r.MustUnlock(<-won)
	})
}

// A string without a generated token is counted, or listed by name if there is a reason. Its value never appears.
func TestList_OtherStrings(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		for _, n := range r.Nodes {
			n.Set("app:cache", "secret@secret\x1f4711", time.Minute)
			n.Set("app:page", strings.Repeat("secret", 200), time.Minute)
			n.Do("HSET", "app:hash", "secret", "secret")
		}
		lock := r.MustLock(r.Manager, "app:import", redlock.WithToken("secret"))
		if listing := requireListed(t, r.List, ""); listing.Skipped != 3 {
			t.Errorf("Skipped = %d, want 3", listing.Skipped)
		}
		all := requireListed(t, r.ListAll, "", "app:cache", "app:import")
		prefixed := requireListed(t, r.NewManager(redlock.Config{KeyPrefix: "app:"}).List, "", "cache", "import")
		won := r.LockAsync(r.NewManager(redlock.Config{}), "app:import")
		faketime.Advance(time.Second)
		awaited := requireListed(t, r.List, "", "app:import")
		if text := fmt.Sprint(all, prefixed, awaited); strings.Contains(text, "sec") || strings.Contains(text, "4711") {
			t.Errorf("a value appears in %s", text)
		}
		r.MustUnlock(lock)
		r.MustUnlock(<-won)
	})
}

// A resource whose name resembles that of a queue does not make List reveal a string of the application.
func TestList_QueueLookalike(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].Set("cache", "secret", time.Minute)
		r.MustLock(r.Manager, "{1}:{1}:queue:cache", asReader)
		requireListed(t, r.List, "", "{1}:{1}:queue:cache")
	})
}

// The text after the @ of a value that resembles a token appears only if something else suggests a lock.
func TestList_Lookalike(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		nodes        int
		ttl          time.Duration
		label, owner string
	}{
		{1, 0, "secret", ""},
		{3, 0, "secret", ""},
		{3, time.Minute, "secret", ""},
		{1, time.Minute, "worker", "worker"},
		{1, 0, "worker\x1f7", "worker"},
		{1, 0, "lister", "lister"},
		{3, 0, "web-1.example:815", "web-1.example:815"},
	} {
		rig.Bubble(t, c.nodes, redlock.Config{Owner: "lister"}, func(t *testing.T, r *rig.Rig) {
			r.Nodes[0].Set("key", strings.Repeat("0a", 16)+"@"+c.label, c.ttl)
			if got := requireListed(t, r.ListAll, "", "key").Locks[0].Owner; got != c.owner {
				t.Errorf("%+v: Owner = %q, want %q", c, got, c.owner)
			}
		})
	}
}

// Glob characters are literal, a reserved prefix is an error, and printing quotes unprintable names.
func TestList_Prefix(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 1, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		names := []string{"a*", "a?", "a[b]", `a\b`, "a\x1b"}
		for _, name := range append(names, "ab") {
			r.MustLock(r.Manager, name)
		}
		for _, name := range names {
			if text := fmt.Sprint(requireListed(t, r.List, name, name)); strings.Contains(text, "\x1b") {
				t.Errorf("the listing prints as %q, want the escape character quoted", text)
			}
		}
		if _, err := r.List(t.Context(), "redlock:{"); !errors.As(err, new(*redlock.ConfigError)) {
			t.Errorf("error = %v, want a ConfigError", err)
		}
	})
}

// A silent minority is named and waited for only once. Without a majority, the result comes with ErrNoQuorum.
func TestList_Outage(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{TTL: time.Minute}, func(t *testing.T, r *rig.Rig) {
		const locks = 600 // several batches
		for i := range locks {
			r.MustLock(r.Manager, fmt.Sprint(i))
		}
		r.Nodes[2].Pause()
		start := time.Now()
		listing, err := r.List(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, "len(Locks)", len(listing.Locks), locks)
		require.Equal(t, "Locks[0].Nodes", listing.Locks[0].Nodes, 2)
		require.Between(t, "elapsed time", time.Since(start), 0, 3*time.Second)
		if len(listing.Failed) != 1 || listing.Failed[0].Node != rig.NodeAddress(2) {
			t.Errorf("Failed = %v, want only %s", listing.Failed, rig.NodeAddress(2))
		}
		r.Nodes[1].Kill()
		listing, err = r.List(t.Context(), "599")
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.Equal(t, "len(Locks)", len(listing.Locks), 1)
		require.Equal(t, "len(Failed)", len(listing.Failed), 2)
	})
}

// List ends with its deadline, even through a client that ignores it.
func TestList_Deadline(t *testing.T) {
	t.Parallel()
	rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
		r.Nodes[0].OnCommand(rig.When("SCAN", fakeredis.Action{Delay: 3 * time.Second}))
		start := time.Now()
		_, err := r.List(rig.WithTimeout(t, 200*time.Millisecond), "")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, "elapsed time", time.Since(start), 200*time.Millisecond)
		faketime.Advance(3 * time.Second)
	})
}

// ListAll also reports the strings that List skips, within its prefix.
func TestListAll_OtherStrings(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		r.SetKeys(0, 0, 0)
		r.MustLock(r.Manager, "ab")
		r.MustLock(r.Manager, "b")
		requireListed(t, r.List, "a", "ab")
		requireListed(t, r.ListAll, "a", "a", "ab")
	})
}

// ListAll returns at its deadline.
func TestListAll_Deadline(t *testing.T) {
	t.Parallel()
	requireDeadline(t, func(ctx context.Context, r *rig.Rig, _ *redlock.Lock) error {
		_, err := r.ListAll(ctx, "")
		return err
	})
}
