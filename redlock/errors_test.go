package redlock_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// requireHolder requires that err is ErrTaken, and names exactly this holder, if any.
func requireHolder(t *testing.T, err error, want string) {
	t.Helper()
	require.ErrorIs(t, err, redlock.ErrTaken)
	require.Equal(t, "Holder", require.ErrorAs[*redlock.QuorumError](t, err).Holder, want)
	if want == "" {
		require.ErrorContains(t, err, "taken (")
	} else {
		require.ErrorContains(t, err, fmt.Sprintf("taken by %q (", want))
	}
}

// A wait behind a holder of the same manager names that holder if it has a note.
func TestDo_LocalHolderNote(t *testing.T) {
	t.Parallel()
	type holder struct {
		opts []redlock.LockOption
		want string
	}
	note := redlock.WithOwnerNote("version 7")
	rig.ForEachCase(t, 3, redlock.Config{Owner: "web-1"}, map[string]holder{
		"note":    {[]redlock.LockOption{note}, `, as "web-1 (version 7)"`},
		"no note": {nil, ""},
		"foreign": {[]redlock.LockOption{redlock.WithToken(fmt.Sprintf("%032x@web-2", 1))}, ""}, // as after Resume
		"token":   {[]redlock.LockOption{note, redlock.WithToken("secret@host")}, ""},
	}, func(t *testing.T, r *rig.Rig, h holder) {
		r.MustLock(r.Manager, "a", h.opts...)
		err := r.Do(t.Context(), "a", rig.NoWork, redlock.WithWait(time.Second))
		require.ErrorIs(t, err, redlock.ErrTaken)
		require.Equal(t, "the error", err.Error(), `redlock: lock "a": taken by this manager`+h.want)
	})
}

// Every way of acquiring a lock names its holder, unless that is a reader or has chosen its token.
func TestQuorumError_Holder(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		option redlock.LockOption
		want   string
	}{
		"plain":  {redlock.WithAutoRenew(), "web-1"},
		"fenced": {redlock.WithFence(), "web-1"},
		"note":   {redlock.WithOwnerNote(`since "noon"`), `web-1 (since "noon")`},
		"token":  {redlock.WithToken("secret@host"), ""},
		"reader": {redlock.WithShared(), ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.OnBothTransports(t, 3, func(t *testing.T, r *rig.Rig) {
				r.MustLock(r.NewManager(redlock.Config{Owner: "web-1"}), "a", c.option)
				synctest.Wait()
				rivals := []redlock.LockOption{redlock.WithAutoRenew(), redlock.WithFence(), rig.JobToken}
				if name != "reader" {
					rivals = append(rivals, redlock.WithShared())
				}
				for _, rival := range rivals {
					_, err := r.TryLock(t.Context(), "a", rival)
					requireHolder(t, err, c.want)
					_, err = r.Lock(t.Context(), "a", rival, redlock.WithWait(time.Second))
					requireHolder(t, err, c.want)
					_, err = r.Lock(rig.WithTimeout(t, time.Second), "a", rival)
					requireHolder(t, err, c.want)
				}
			})
		})
	}
}

// Only one token on a majority is a holder. The error quotes its label, and shows no other part of the value.
func TestQuorumError_HolderValues(t *testing.T) {
	t.Parallel()
	first, second := strings.Repeat("a", 32), strings.Repeat("b", 32)
	long := first + "@" + strings.Repeat("x", 1024)
	type scenario struct {
		values [3]string
		want   string
	}
	rig.ForEachCase(t, 3, redlock.Config{}, map[string]scenario{
		"majority":    {[3]string{second + "@other", first + "@web", first + "@web"}, "web"},
		"no majority": {[3]string{first + "@web", second + "@web", "foreign"}, ""},
		"unprintable": {[3]string{first + "@a\nb", first + "@a\nb", first + "@a\nb"}, "a\nb"},
		"other data":  {[3]string{long, long, long}, ""},
	}, func(t *testing.T, r *rig.Rig, s scenario) {
		for i, value := range s.values {
			r.Nodes[i].Do("SET", "a", value)
		}
		r.Nodes[0].SetDelay(0, rig.RTT) // the first two replies decide the attempt
		_, err := r.TryLock(t.Context(), "a")
		requireHolder(t, err, s.want)
		require.Equal(t, "the error shows the token", strings.Contains(fmt.Sprintf("%v %#v", err, err), first), false)
	})
}

// Every exported error prints from its exported fields alone, as a mock returns it.
func TestErrors_Literal(t *testing.T) {
	t.Parallel()
	const noVotes = " (0 yes, 0 no, 0 failed of 0 nodes)"
	for want, err := range map[string]error{
		"redlock: failed" + noVotes:          &redlock.QuorumError{},
		`redlock: held by "web-1"` + noVotes: &redlock.QuorumError{Holder: "web-1"},
		`redlock: "a": failed` + noVotes:     &redlock.QuorumError{Resource: "a"},
		`redlock: lock "a": failed (1 yes, 2 no, 0 failed of 3 nodes)`: &redlock.QuorumError{
			Op: "lock", Resource: "a", Yes: 1, No: 2, Total: 3,
		},
		"a:6379: failed":         &redlock.NodeError{Node: "a:6379"},
		"redlock: ttl: too long": &redlock.ConfigError{Field: "ttl", Msg: "too long"},
	} {
		require.Equal(t, "Error", err.Error(), want)
	}
}
