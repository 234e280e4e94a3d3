package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/redlock-go/redlock/redlock"
)

func newInspectCommand(source *configSource) *cobra.Command {
	cmd := &cobra.Command{Use: "inspect NAME", Short: "Show a lock's holder and waiters", Args: oneName}
	asJSON := cmd.Flags().Bool("json", false, "print the result as JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, err := source.load()
		if err != nil {
			return err
		}
		return withManager(cfg, func(m *redlock.Manager) error {
			state, err := m.Inspect(cmd.Context(), args[0])
			view := newLockView(state)
			if err != nil {
				view.State = stateUnknown
				err = managerError(err)
			}
			if len(view.Nodes) == 0 {
				return err
			}
			err = errors.Join(err, printResult(view, *asJSON))
			if !*asJSON {
				warnOfCollision(state)
			}
			if !*asJSON && view.State == stateFree {
				noticef("for a job, see 'redlock status %[1]s'; for a semaphore, 'redlock list %[1]s:'", printable(args[0]))
			}
			return err
		})
	}
	return cmd
}
