package redlock_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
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
			onBothTransports(t, 3, func(t *testing.T, r *rig) {
				r.mustLock(r.newManager(redlock.Config{Owner: "web-1"}), "a", c.option)
				synctest.Wait()
				rivals := []redlock.LockOption{redlock.WithAutoRenew(), redlock.WithFence(), jobToken}
				if name != "reader" {
					rivals = append(rivals, redlock.WithShared())
				}
				for _, rival := range rivals {
					_, err := r.TryLock(t.Context(), "a", rival)
					requireHolder(t, err, c.want)
					_, err = r.Lock(t.Context(), "a", rival, redlock.WithWait(time.Second))
					requireHolder(t, err, c.want)
					_, err = r.Lock(withTimeout(t, time.Second), "a", rival)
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
	forEachCase(t, 3, redlock.Config{}, map[string]scenario{
		"majority":    {[3]string{second + "@other", first + "@web", first + "@web"}, "web"},
		"no majority": {[3]string{first + "@web", second + "@web", "foreign"}, ""},
		"unprintable": {[3]string{first + "@a\nb", first + "@a\nb", first + "@a\nb"}, "a\nb"},
		"other data":  {[3]string{long, long, long}, ""},
	}, func(t *testing.T, r *rig, s scenario) {
		for i, value := range s.values {
			r.nodes[i].Do("SET", "a", value)
		}
		r.nodes[0].SetDelay(0, rtt) // the first two replies decide the attempt
		_, err := r.TryLock(t.Context(), "a")
		requireHolder(t, err, s.want)
		require.Equal(t, "the error shows the token", strings.Contains(fmt.Sprintf("%v %#v", err, err), first), false)
	})
}
