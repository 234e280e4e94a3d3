package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlock-go/redlock/internal/door"
	"github.com/redlock-go/redlock/redlock"
)

func newListCommand(source *configSource) *cobra.Command {
	cmd := &cobra.Command{Use: "list [PREFIX]", Short: "List the locks and their holders", Args: cobra.MaximumNArgs(1)}
	asJSON := cmd.Flags().Bool("json", false, "print the result as JSON")
	all := cmd.Flags().BoolP("all", "a", false, "also list, by name, other strings that may be locks")
	marks := cmd.Flags().Bool("marks", false, "also list the marks that record the runs of scheduled jobs")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, err := source.load()
		if err != nil {
			return err
		}
		return withManager(cfg, func(m *redlock.Manager) error {
			listing, hiddenMarks, err := list(cmd.Context(), m, cmp.Or(args...), *all, *marks)
			if err != nil && len(listing.Failed) == 0 {
				return managerError(err)
			}
			view := newListView(listing, len(cfg.Nodes))
			view.Marks = hiddenMarks
			view.Complete = err == nil
			printErr := printResult(view, *asJSON)
			if !*asJSON {
				view.logOmissions()
			}
			if err != nil {
				return errors.Join(managerError(err), printErr)
			}
			return printErr
		})
	}
	return cmd
}

// list returns the locks, and either the marks or their number. Reading each mark would be slow if there are many.
func list(
	ctx context.Context, m *redlock.Manager, prefix string, all, showMarks bool,
) (listing redlock.Listing, hiddenMarks int, err error) {
	switch {
	case !showMarks:
		return door.Open(m).ListLocks(ctx, m, prefix, all)
	case all:
		listing, err = m.ListAll(ctx, prefix)
	default:
		listing, err = m.List(ctx, prefix)
	}
	return listing, 0, err
}

// A listView is the printable form of a [redlock.Listing].
type listView struct {
	Locks    []listedLock `json:"locks"`
	Complete bool         `json:"complete"` // a majority was read, so no held lock has been overlooked
	Skipped  int          `json:"skipped"`
	Marks    int          `json:"hidden_marks"`
	Nodes    int          `json:"total_nodes"`
	Failed   []nodeView   `json:"failed_nodes,omitempty"`
}

type listedLock struct {
	Name    string        `json:"name"`
	State   string        `json:"state"`
	Holder  *listedHolder `json:"holder,omitempty"`
	Shared  *readers      `json:"shared,omitempty"`
	Nodes   int           `json:"nodes"`
	Waiting int           `json:"waiting"`
	Waiters []string      `json:"waiters,omitempty"`
}

// A listedHolder is a [holder] without the start of the token, which could be the application's data.
type listedHolder struct {
	Owner       string `json:"owner"`
	RemainingMS int64  `json:"remaining_ms"` // -1 if the lock does not expire
	Fence       uint64 `json:"fence,omitempty,string"`
}

func newListView(listing redlock.Listing, nodes int) listView {
	v := listView{Locks: []listedLock{}, Skipped: listing.Skipped, Nodes: nodes}
	for _, failure := range listing.Failed {
		v.Failed = append(v.Failed, nodeView{Node: failure.Node, Error: failure.Err.Error()})
	}
	for _, l := range listing.Locks {
		state := stateFree
		if l.Locked {
			state = stateHeld
		} else if l.Nodes+len(v.Failed) > nodes/2 {
			state = stateUnknown
		}
		v.Locks = append(v.Locks, newListedLock(l, state))
	}
	for _, mark := range listing.Marks {
		v.Locks = append(v.Locks, newListedLock(mark, stateMark))
	}
	slices.SortFunc(v.Locks, func(a, b listedLock) int { return cmp.Compare(a.Name, b.Name) })
	return v
}

func newListedLock(l redlock.ListedLock, state string) listedLock {
	lock := listedLock{Name: l.Resource, State: state, Nodes: l.Nodes, Waiting: l.Waiting, Waiters: l.Waiters}
	lock.Shared = newReaders(l.Shared, l.Reading, l.Readers, l.Remaining)
	if l.Nodes > 0 {
		lock.Holder = &listedHolder{Owner: l.Owner, RemainingMS: max(l.Remaining.Milliseconds(), -1), Fence: l.Fence}
	}
	return lock
}

func (v listView) writeText(w io.Writer) {
	fmt.Fprintln(w, "NAME\tSTATE\tHOLDER\tREMAINING\tWAITERS\tNODES")
	for _, l := range v.Locks {
		owner, remaining := "-", "-"
		if h := l.Holder; h != nil {
			owner = printable(cmp.Or(h.Owner, "unknown"))
			remaining = "forever"
			if h.RemainingMS >= 0 {
				remaining = (time.Duration(h.RemainingMS) * time.Millisecond).String()
			}
		}
		if l.Shared != nil {
			owner = l.Shared.String()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d/%d\n",
			printable(l.Name), l.State, owner, remaining, l.Waiting, l.Nodes, v.Nodes)
	}
}

// logOmissions says why the table may not show everything.
func (v listView) logOmissions() {
	if v.Complete { // otherwise the error names them
		for _, n := range v.Failed {
			logf("node %s could not be read: %s", n.Node, printable(n.Error))
		}
	}
	if v.Marks > 0 {
		logf("marks of scheduled runs, not shown: %d; --marks lists them", v.Marks)
	}
	if v.Skipped > 0 {
		logf("other strings, not shown: %d; locks with a custom token or from another library look the same, "+
			"and --all lists their names", v.Skipped)
	}
}
