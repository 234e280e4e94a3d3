package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/redlock-go/redlock/internal/jobmark"
	"github.com/redlock-go/redlock/redlock"
)

func newUnlockCommand(source *configSource) *cobra.Command {
	cmd := &cobra.Command{Use: "unlock NAME", Short: "Release a lock, whoever holds it", Args: oneName}
	yes := cmd.Flags().BoolP("yes", "y", false,
		"do not ask for confirmation; without a key prefix, a value that may be data also needs --token")
	asJSON := cmd.Flags().Bool("json", false, "print the result as JSON")
	var token tokenPrefix
	cmd.Flags().Var(&token, "token", "release only the holder whose token has this `prefix`, as inspect prints it")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, err := source.load()
		if err != nil {
			return err
		}
		return withManager(cfg, func(m *redlock.Manager) error {
			state, err := m.Inspect(cmd.Context(), args[0])
			if err != nil {
				return managerError(err)
			}
			spared := token != "" && !token.identifies(state)
			switch {
			case spared && state.Locked:
				summary := newLockView(state).summary()
				return withStatus(statusFailure, fmt.Errorf("not released, because --token is not the holder's: %s", summary))
			case spared, !hasKey(state):
				return printResult(unlockResult{Name: args[0]}, *asJSON)
			case *yes && token == "" && cfg.KeyPrefix == "" && slices.ContainsFunc(state.Nodes, mayBeData):
				return withStatus(statusFailure, fmt.Errorf("not released, because the key of %q may be the application's data; "+
					"pass the service's --key-prefix, or if you are sure that it is a lock, the --token that inspect shows", args[0]))
			}
			if !*yes {
				if err := confirm(cmd.Context(), m, state, cfg.KeyPrefix); err != nil {
					return err
				}
			}
			if err := m.ForceUnlock(cmd.Context(), args[0]); err != nil {
				return managerError(err)
			}
			view := newLockView(state)
			return printResult(unlockResult{Name: args[0], Released: true, Holder: view.Holder, Shared: view.Shared}, *asJSON)
		})
	}
	return cmd
}

// mayBeData reports whether a node has a value that could be deleted, and that the library has not generated.
func mayBeData(n redlock.NodeState) bool { return n.Foreign && n.Err == nil }

// hasKey reports whether there is anything to release, even on a minority of the nodes.
func hasKey(state redlock.State) bool {
	held := func(n redlock.NodeState) bool { return n.Token != "" || n.Shared }
	return state.Locked || slices.ContainsFunc(state.Nodes, held)
}

// confirm returns nil if the user agrees to release the lock and its holder has not changed meanwhile.
func confirm(ctx context.Context, m *redlock.Manager, state redlock.State, keyPrefix string) error {
	table := tabwriter.NewWriter(os.Stderr, 0, 0, 2, ' ', 0)
	newLockView(state).writeText(table)
	_ = table.Flush()
	warnOfCollision(state)
	question := "A live holder keeps working until its next renewal. Release the lock?"
	isMark := func(n redlock.NodeState) bool { return jobmark.Is(keyPrefix+state.Resource, n.Token) }
	if state.Shared {
		question = "This ends all readers. " + question
	} else if slices.ContainsFunc(state.Nodes, isMark) {
		question = "This is the mark of a scheduled run. May that run start again?"
	}
	if err := ask(question, "not released"); err != nil {
		return err
	}
	current, err := m.Inspect(ctx, state.Resource)
	if err != nil {
		return managerError(err)
	}
	if current.Token != state.Token || current.Shared != state.Shared || hasNewReader(state, current) {
		summary := newLockView(current).summary()
		return withStatus(statusFailure, fmt.Errorf("not released, because the holder has changed: %s", summary))
	}
	return nil
}

// hasNewReader reports whether after has more readers than before, or one with another owner.
func hasNewReader(before, after redlock.State) bool {
	isNew := func(owner string) bool { return !slices.Contains(before.Readers, owner) }
	return after.Reading > before.Reading || slices.ContainsFunc(after.Readers, isNew)
}

type unlockResult struct {
	Name     string   `json:"name"`
	Released bool     `json:"released"`
	Holder   *holder  `json:"holder,omitempty"`
	Shared   *readers `json:"shared,omitempty"`
}

func (r unlockResult) writeText(w io.Writer) {
	switch {
	case !r.Released:
		fmt.Fprintf(w, "%q is free\n", r.Name)
	case r.Shared != nil:
		fmt.Fprintf(w, "released %q, which was held by %v\n", r.Name, r.Shared)
	case r.Holder == nil:
		fmt.Fprintf(w, "released %q\n", r.Name)
	default:
		fmt.Fprintf(w, "released %q, which was held by %v\n", r.Name, r.Holder)
	}
}
