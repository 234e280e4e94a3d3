// Redlock runs commands under a distributed lock, and examines locks and their Redis nodes.
//
// Usage:
//
//	redlock run NAME -- COMMAND...
//	redlock list [PREFIX]
//	redlock inspect NAME
//	redlock status NAME
//	redlock unlock NAME
//	redlock doctor
//	redlock admit
//
// The nodes come from --nodes, --config or REDLOCK_NODES. Run "redlock help" for details.
package main

import (
	"errors"
	"runtime/debug"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/redlock-go/redlock/cmd/redlock/internal/job"
)

func main() {
	job.RunHelper()
	logging.Disable() // go-redis would repeat errors on the command's standard error
	exit(newRootCommand().Execute())
}

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "redlock",
		Short:         "Run commands under a distributed lock on Redis",
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	if build, ok := debug.ReadBuildInfo(); ok {
		root.Version = build.Main.Version
	}
	source := newConfigSource(root.PersistentFlags())
	run := newRunCommand(source)
	root.AddCommand(run, newListCommand(source), newInspectCommand(source), newStatusCommand(source),
		newUnlockCommand(source), newDoctorCommand(source), newAdmitCommand(source))

	// Only the command of run and the value of --config can be files.
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	run.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveDefault)
	files := cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	cobra.CheckErr(root.RegisterFlagCompletionFunc("config", files))
	return root
}

func oneName(_ *cobra.Command, args []string) error {
	if len(args) != 1 || args[0] == "" {
		return errors.New("expected the NAME of one lock or job")
	}
	return nil
}
