package recipes_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// An observer is a process that is no candidate. Its channel receives a word for each result of Observe,
// and then "end".
type observer struct {
	t    *testing.T
	news chan string
}

func observe(ctx context.Context, t *testing.T, e *recipes.Election) observer {
	o := observer{t, make(chan string, 100)}
	go func() {
		for owner, err := range e.Observe(ctx) {
			o.news <- describeLeader(owner, err)
		}
		o.news <- "end"
	}()
	return o
}

func describeLeader(owner string, err error) string {
	_, misconfigured := errors.AsType[*redlock.ConfigError](err)
	switch {
	case err == nil:
		return owner
	case errors.Is(err, recipes.ErrNoLeader):
		return "nobody"
	case misconfigured:
		return "misconfigured"
	case errors.Is(err, redlock.ErrNoQuorum):
		return "outage"
	case errors.Is(err, redlock.ErrClosed):
		return "closed"
	}
	return err.Error()
}

// want requires that the observer reports exactly the space-separated words within d.
func (o observer) want(d time.Duration, words string) {
	o.t.Helper()
	faketime.Advance(d)
	var got []string
	for len(o.news) > 0 {
		got = append(got, <-o.news)
	}
	require.Equal(o.t, "the observations", strings.Join(got, " "), words)
}

// lead acquires the election's lock in a process with the given owner.
func (n *network) lead(owner string) *redlock.Lock {
	n.t.Helper()
	lock, err := n.start(redlock.Config{Owner: owner, TTL: time.Hour}).m.TryLock(n.t.Context(), "leader")
	require.NoError(n.t, err)
	return lock
}

// Observe yields the state at once, and each change within a second, until its context ends.
func TestElection_Observe(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		ctx, cancel := context.WithCancel(t.Context())
		o := observe(ctx, t, recipes.NewElection(n.manager(), "leader"))
		o.want(10*roundTrip, "nobody")
		lock := n.lead("a")
		o.want(time.Second, "a")
		o.want(time.Minute, "")
		for _, next := range []string{"a", "b"} { // a new term of the same owner is a change
			require.NoError(t, lock.Unlock(t.Context()))
			lock = n.lead(next)
			o.want(time.Second, next)
		}
		require.NoError(t, lock.Unlock(t.Context()))
		o.want(time.Second, "nobody")
		cancel()
		o.want(0, "end")
	})
}

// An outage is yielded once, whatever its causes are, and the leader again after it.
func TestElection_ObserveOutage(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.lead("a")
		o := observe(t.Context(), t, recipes.NewElection(n.manager(), "leader"))
		o.want(time.Second, "a")
		n.nodes[0].Kill()
		o.want(time.Minute, "")
		n.nodes[1].Pause()
		o.want(5*time.Second, "outage")
		n.nodes[1].Kill()
		n.nodes[2].Kill()
		o.want(time.Minute, "")
		n.each((*fakeredis.Node).Start)
		o.want(2*time.Second, "a")
	})
}

// If a dead node would decide who leads, that is never taken for no leader. It is an outage only if it lasts.
func TestElection_ObserveUndecided(t *testing.T) {
	simulateEach(t, map[string]func(*fakeredis.Node){
		"no key":      func(node *fakeredis.Node) { node.FlushAll() },
		"a contender": func(node *fakeredis.Node) { node.Set("leader", "contender", time.Hour) },
	}, func(t *testing.T, n *network, differ func(*fakeredis.Node)) {
		lock := n.lead("a")
		e := recipes.NewElection(n.manager(), "leader")
		o := observe(t.Context(), t, e)
		o.want(time.Second, "a")
		n.nodes[0].Kill()
		defer n.nodes[0].Start()
		differ(n.nodes[1])
		require.Equal(t, "Leader", describeLeader(e.Leader(t.Context())), "outage")
		o.want(3*time.Second, "")
		n.nodes[1].Set("leader", lock.Token(), time.Hour) // as a repair does
		o.want(time.Minute, "")
		differ(n.nodes[1])
		o.want(6*time.Second, "outage")
	})
}

// A misconfigured minority does not end Run, and so does not end Observe, even while the other nodes differ.
func TestElection_ObserveBadMinority(t *testing.T) {
	simulateEach(t, map[string]func(*fakeredis.Node){
		"replica":        (*fakeredis.Node).Demote,
		"wrong password": func(node *fakeredis.Node) { node.SetPassword("secret") },
	}, func(t *testing.T, n *network, misconfigure func(*fakeredis.Node)) {
		misconfigure(n.nodes[0])
		lock := n.lead("a")
		e := recipes.NewElection(n.manager(), "leader")
		o := observe(t.Context(), t, e)
		o.want(time.Second, "a")

		n.nodes[1].Set("leader", "contender", time.Hour)
		_, err := e.Leader(t.Context())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		require.ErrorAs[*redlock.ConfigError](t, err)
		o.want(700*time.Millisecond, "")
		n.nodes[1].Set("leader", lock.Token(), time.Hour)
		o.want(time.Minute, "")

		n.nodes[1].Set("leader", "contender", time.Hour)
		o.want(time.Minute, "misconfigured") // an outage, whose error names the node
		n.nodes[1].Set("leader", lock.Token(), time.Hour)
		o.want(time.Second, "a")
		require.NoError(t, lock.Unlock(t.Context()))
		n.lead("b")
		o.want(time.Second, "b")
	})
}

// An error that would end Run is yielded, also during an outage, and ends the sequence.
func TestElection_ObserveEnds(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		observe(t.Context(), t, recipes.NewElection(n.manager(), "")).want(0, "misconfigured end")
		observe(timeout(t, 0), t, recipes.NewElection(n.manager(), "leader")).want(0, "end")

		m := n.manager()
		n.each((*fakeredis.Node).Kill)
		closing := observe(t.Context(), t, recipes.NewElection(m, "leader"))
		refused := observe(t.Context(), t, recipes.NewElection(n.manager(), "leader"))
		closing.want(time.Second, "outage")
		require.NoError(t, m.Close(t.Context()))
		closing.want(time.Second, "closed end")
		n.each(func(node *fakeredis.Node) {
			node.SetPassword("secret")
			node.Start()
		})
		refused.want(2*time.Second, "outage misconfigured end")
	})
}

// A slow consumer gets the latest state at once.
func TestElection_ObserveSlowly(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		var got []string
		var resumed time.Time
		for owner, err := range recipes.NewElection(n.manager(), "leader").Observe(t.Context()) {
			got = append(got, describeLeader(owner, err))
			if len(got) == 2 {
				break
			}
			missed := n.lead("a")
			faketime.Advance(5 * time.Second)
			require.NoError(t, missed.Unlock(t.Context()))
			n.lead("b")
			resumed = time.Now()
		}
		require.Equal(t, "the observations", strings.Join(got, " "), "nobody b")
		require.Between(t, "the time for the second", time.Since(resumed), 0, 3*roundTrip)
	})
}

// The time that a consumer takes does not turn a brief difference between the nodes into an outage.
func TestElection_ObserveSlowlyUndecided(t *testing.T) {
	simulate(t, func(t *testing.T, n *network) {
		n.nodes[0].Kill()
		defer n.nodes[0].Start()
		lock := n.lead("a")
		var got []string
		for owner, err := range recipes.NewElection(n.manager(), "leader").Observe(timeout(t, time.Minute)) {
			got = append(got, describeLeader(owner, err))
			faketime.Advance(10 * time.Second)
			n.nodes[1].FlushAll()
			time.AfterFunc(time.Second, func() { n.nodes[1].Set("leader", lock.Token(), time.Hour) })
		}
		require.Equal(t, "the observations", strings.Join(got, " "), "a")
	})
}
