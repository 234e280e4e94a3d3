package permits

import (
	"slices"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A pool has permits that are free, and others that only look so.
type pool struct {
	free, lost, own []int
	onTry           func()

	tried, spare []int
	surveyed     []int // the size of each survey
}

func (p *pool) Try(permit int, spare []int) (taken bool) {
	p.tried = append(p.tried, permit)
	p.spare = spare
	if p.onTry != nil {
		p.onTry()
	}
	return !slices.Contains(p.free, permit)
}

func (p *pool) Survey(permits []int) (free, unknown []int) {
	p.surveyed = append(p.surveyed, len(permits))
	looksTaken := func(permit int) bool { return !slices.Contains(p.free, permit) && !slices.Contains(p.lost, permit) }
	return slices.DeleteFunc(permits, looksTaken), nil
}

func (p *pool) HeldHere(permit int) bool { return slices.Contains(p.own, permit) }

func search(p *pool, size int) *Search { return &Search{Pool: p, Attempts: new(Attempts), Size: size} }

func upTo(n int) (all []int) {
	for i := range n {
		all = append(all, i)
	}
	return all
}

// A new caller takes a permit that this process does not use, without a survey.
func TestQuick_Guess(t *testing.T) {
	p := &pool{free: []int{99}, own: upTo(99)}
	require.Equal(t, "Quick", search(p, 100).Quick(), true)
	require.Equal(t, "attempts", len(p.tried), 1)
	require.Equal(t, "surveys", len(p.surveyed), 0)
}

// A new caller finds the only free permit, and looks at a few before it looks at all.
func TestQuick_LastPermit(t *testing.T) {
	p := &pool{free: []int{7}, own: []int{7}}
	require.Equal(t, "Quick", search(p, 1000).Quick(), true)
	require.Equal(t, "size of the first survey", p.surveyed[0], sampleSize)
}

// A new caller that keeps losing races gives up.
func TestQuick_LostRaces(t *testing.T) {
	p := &pool{lost: upTo(100)}
	require.Equal(t, "Quick", search(p, 100).Quick(), false)
	require.Equal(t, "attempts", len(p.tried), 1+triesPerSurvey)
}

// All tries each permit that looks free once.
func TestAll_LostRaces(t *testing.T) {
	p := &pool{lost: upTo(10)}
	require.Equal(t, "All", search(p, 20).All(), false)
	if slices.Sort(p.tried); !slices.Equal(p.tried, p.lost) {
		t.Errorf("tried %v, want %v", p.tried, p.lost)
	}
}

// The permits that a caller does not need are spare.
func TestAll_Spare(t *testing.T) {
	p := &pool{free: upTo(5)}
	require.Equal(t, "All", search(p, 20).All(), true)
	if got := slices.Sorted(slices.Values(append(p.spare, p.tried...))); !slices.Equal(got, p.free) {
		t.Errorf("tried %v and spare %v, want %v together", p.tried, p.spare, p.free)
	}
}

// Concurrent callers of one process do not try the same permit.
func TestTry_Claimed(t *testing.T) {
	first, second := &pool{free: upTo(1)}, &pool{free: upTo(1)}
	s, other := search(first, 1), search(second, 1)
	other.Attempts = s.Attempts
	first.onTry = func() { require.Equal(t, "All during another attempt", other.All(), false) }
	require.Equal(t, "Try", s.Try(0), true)
	require.Equal(t, "All afterwards", other.All(), true)
}
