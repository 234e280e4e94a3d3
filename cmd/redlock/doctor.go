package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redlock-go/redlock/cmd/redlock/internal/doctor"
	"github.com/redlock-go/redlock/redlock"
)

const doctorHelp = `Doctor checks the masters of each node, and prints a fix for each problem.
It changes no server setting. The exit status is 1 if a check has failed, and 0
if there are only warnings.

If there is only one node, doctor also warns in these cases:
  - The node is behind Sentinel, or is a cluster with replicas, and does not set
    "replicas".
  - The node is a plain address whose master reports a replica, and neither
    "replicas" nor "restart_guard" is set.
  - The node sets "replicas", and a master has exactly that many. A replica that
    is still loading its snapshot counts.
  - The node is not a cluster, and its master has at least two replicas more than
    "replicas" requires, which is none if that is not set.

The following warnings do not appear if their command is denied or unknown:
  - By SENTINEL MASTER, a Sentinel has no working connection to a master that
    doctor can reach, or knows too few other Sentinels for its quorum. That is
    normal during a failover, and for up to two seconds after a Sentinel or the
    master has started.
  - By SENTINEL REPLICAS or SENTINEL SENTINELS, a Sentinel cannot reach a replica
    or another Sentinel that it knows, or cannot log in there. That shows only
    after its down-after-milliseconds.
  - A replica refuses the node's login. Doctor tries that, with the node's TLS,
    on each replica that a Sentinel can promote, or that CLUSTER SLOTS names. It
    ignores any other error there, and checks neither the user's permissions nor
    the replica's settings.
  - By ACL DRYRUN, the user "default" may not write a lock, on a node that relies
    on its append-only file. This tries only SET on a lock's key, although that
    user needs all permissions.

On a cluster, the check of the grace period reaches only one master.`

func newDoctorCommand(source *configSource) *cobra.Command {
	cmd := &cobra.Command{Use: "doctor", Short: "Check the nodes and suggest fixes", Long: doctorHelp, Args: cobra.NoArgs}
	asJSON := cmd.Flags().Bool("json", false, "print the result as JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := source.load()
		if err != nil {
			return err
		}
		return withManager(cfg, func(m *redlock.Manager) error {
			findings := doctor.Examine(cmd.Context(), m, cfg)
			report := doctorResult{OK: findings.Count(doctor.Failed) == 0, Findings: findings}
			if err := printResult(report, *asJSON); err != nil || report.OK {
				return err
			}
			return withStatus(statusFailure, nil)
		})
	}
	return cmd
}

type doctorResult struct {
	OK       bool            `json:"ok"`
	Findings doctor.Findings `json:"findings"`
}

func (r doctorResult) writeText(w io.Writer) {
	previous := ""
	for _, f := range r.Findings {
		heading := f.Node
		if f.Server != "" && f.Server != f.Node {
			heading += ", server " + f.Server
		}
		if heading != previous {
			fmt.Fprintln(w, printable(heading))
			previous = heading
		}
		fmt.Fprintf(w, "  %-7s  %-12s  %s\n", f.Status, f.Check, printable(f.Detail))
		if f.Fix != "" {
			fmt.Fprintf(w, "%25sfix: %s\n", "", f.Fix)
		}
	}
	count := r.Findings.Count
	fmt.Fprintf(w, "\nfailed: %d, warnings: %d, unknown: %d\n",
		count(doctor.Failed), count(doctor.Warning), count(doctor.Unknown))
}
