package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/redlock-go/redlock/redlock"
)

var errNoGuard = errors.New("restart_guard: is not set, so there is no quarantine to end; " +
	"pass the services' settings with --config")

func newAdmitCommand(source *configSource) *cobra.Command {
	cmd := &cobra.Command{Use: "admit", Short: "End the restart guard's quarantine of the nodes", Args: cobra.NoArgs}
	yes := cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := source.load()
		if err != nil {
			return err
		}
		if cfg.RestartGuard == 0 {
			return withStatus(statusConfig, errNoGuard)
		}
		return withManager(cfg, func(m *redlock.Manager) error {
			settings := fmt.Sprintf("key_prefix %q, with a longest TTL of %v", cfg.KeyPrefix, cfg.RestartGuard)
			if !*yes {
				fmt.Fprintf(os.Stderr, "This ends the quarantine of all nodes for %s.\n", settings)
				fmt.Fprintln(os.Stderr, "If a node has lost a lock that is still held, that lock can get a second holder.")
				if err := ask("Admit the nodes?", "not admitted"); err != nil {
					return err
				}
			}
			if err := m.Admit(cmd.Context()); err != nil {
				return managerError(err)
			}
			fmt.Println("admitted the nodes for", settings)
			warnOfMissedNodes(cmd.Context(), m)
			return nil
		})
	}
	return cmd
}

// warnOfMissedNodes reports the nodes that still do not vote, because Admit succeeds with a majority.
func warnOfMissedNodes(ctx context.Context, m *redlock.Manager) {
	state, _ := m.Inspect(ctx, "redlock-admit") // for the error of each node
	for _, n := range state.Nodes {
		if n.Err != nil {
			logf("warning: node %s may not have been admitted: %s", n.Node, printable(n.Err.Error()))
		}
	}
}
