package recipes

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A run becomes the last one. A success resets the failures. Any other end counts unless it repeats an interruption.
func TestStatus_With(t *testing.T) {
	success := Run{ID: "a", State: Succeeded}
	run := func(id string, state RunState) Run { return Run{ID: id, State: state} }
	for name, c := range map[string]struct {
		last, next    Run
		before, after int
	}{
		"start":                          {run("b", Failed), run("c", Running), 2, 2},
		"success":                        {run("b", Failed), run("b", Succeeded), 2, 0},
		"first failure":                  {success, run("b", Failed), 0, 1},
		"same run fails again":           {run("b", Failed), run("b", Failed), 1, 2},
		"failure after an interruption":  {run("b", Interrupted), run("b", Failed), 1, 2},
		"first interruption":             {success, run("b", Interrupted), 0, 1},
		"same run is interrupted again":  {run("b", Interrupted), run("b", Interrupted), 1, 1},
		"interruption after a failure":   {run("b", Failed), run("b", Interrupted), 3, 3},
		"interruption after its success": {success, run("a", Interrupted), 0, 1},
		"another run is interrupted":     {run("b", Interrupted), run("c", Interrupted), 1, 2},
	} {
		want := Status{c.next, success, c.after}
		if c.next.State == Succeeded {
			want.LastSuccess = c.next
		}
		require.Equal(t, name, Status{c.last, success, c.before}.with(c.next), want)
	}
}
