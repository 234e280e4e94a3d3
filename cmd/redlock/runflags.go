package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlock-go/redlock/redlock"
)

const runHelp = `Run acquires the lock NAME, renews it while COMMAND runs, and releases it.
If the lock cannot be renewed, COMMAND and its descendants are terminated.
The options of flock(1) are accepted, except for -u.

The exit status is that of COMMAND, even if the release then fails, or:
  1      the lock is held, or a run in progress blocks a scheduled one (see -E)
  64     invalid usage, or no nodes were given
  69     no quorum
  71     operating system error, such as a failed fork
  75     COMMAND was terminated because the lock was lost or could not be
         renewed; see also --at-least-once below
  78     invalid configuration, NAME or TTL, or so many nodes reject the
         credentials or are replicas that no majority is left
  126    COMMAND is not executable
  127    COMMAND was not found
  128+n  signal n ended COMMAND or the wait
Without "--" or a schedule, 69 replaces 126 and 127, as in flock(1). If the
nodes become replicas while a run without a schedule is waiting, and its -w then
runs out, 69 replaces 78. The value of -E is decimal, even with a leading 0.`

// runNotes follow the flags in the help.
const runNotes = `A skipped run exits with 0, so all steps of a scheduled job belong in COMMAND.
With --once, a skipped or blocked run exits with 0, or as -E says.
With --every and --at together, the run is for the period that contains that time.
With --every, --at or --id, COMMAND gets REDLOCK_RUN: the key, or else the time
of --at or the start of the period, in RFC 3339 and UTC.

Without --ttl or the file's ttl, a period under 40s shortens the TTL to a
quarter of that period. Keep the TTL below half the time between two runs, or
the lock of a crashed run can block the next one.

Without -w or -n, a run with --every, --at or --id waits for an earlier run,
normally for 15s. While there is no quorum, as in a failover, it waits for a
minute; with --every alone, that longer wait ends with the period. It does not
apply to a period under a minute. With a restart guard of over 40s, pass a -w
that is 20s longer than the guard.

--at-least-once needs --every, --at or --id. With it, a blocked trigger is
silent, but exits with 1.

With --at-least-once, a run does not count if a background process must be
terminated after --grace, as in a script that ends in "upload &" or
"tee >(upload)". The status is then 75 instead of 0. The script must wait for
that process or stop it. On Linux, a daemon or a lone sleep is terminated too,
but the run still counts. A daemon is any process in another session whose
leader is alive. So "setsid upload &" is terminated, and the run still counts.
A daemon that forks twice has no such leader, so it counts as work, as does
"su -c 'upload &'". On other systems, any terminated process keeps the run from
counting. With or without the flag, 'redlock status' shows a run whose work was
terminated as failed.

A forwarded SIGTERM goes to the process group of COMMAND first. Any other
descendant gets it once its parent has exited, or after --grace. That group
includes the programs in a script's pipelines. If a script has a trap that
prints through tee, keep tee alive with: exec > >(trap '' TERM; tee log)

Many programs abort their shutdown on a second signal, so a signal that COMMAND
and its descendants have all received is not forwarded. They can still get it
twice if it is sent to the whole session, as by pkill -s, if one of them runs
under "su -", or if the machine stalls for 150 ms meanwhile. A program behind a
launcher that forwards signals, such as "npm start" or make, can get it twice
too, so start the program itself.

--verbose reports conflicts and skipped runs, which otherwise appear only on a
terminal. It prints the waiting time and COMMAND on standard output. With
"NAME -- COMMAND" or a schedule, it reports a refused first attempt on standard
error, with the holder if that is known. With several nodes, it warns the first
time that a node is down, and the first time that it rejects a command.`

const defaultGrace = 30 * time.Second

type runFlags struct {
	nonblock, fence bool
	wait            timeout
	ttl             duration
	schedule        scheduleFlags
	grace           duration
	conflictStatus  int
	flock           flockFlags
	operands        operands
}

func newRunCommand(source *configSource) *cobra.Command {
	f := runFlags{grace: duration{value: defaultGrace}, conflictStatus: statusFailure}
	cmd := &cobra.Command{
		Use:     "run [flags] NAME [--] COMMAND...",
		Short:   "Run a command while holding a lock",
		Long:    runHelp,
		Example: "  redlock run -w 30 deploy -- ./deploy.sh\n  redlock run --every 1m backup -- ./backup.sh",
		Args:    f.validate,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.flock.version {
				fmt.Println("redlock version", cmd.Root().Version)
				return nil
			}
			cfg, err := source.load()
			if err != nil {
				return err
			}
			cfg.Attempts = 0 // only the flags limit the wait
			if f.ttl.set {
				cfg.TTL = f.ttl.value
			}
			if f.schedule.once.set && !cmd.Flags().Changed("conflict-exit-code") {
				f.conflictStatus = 0 // all machines but one are expected to skip the period
			}
			r := runner{flags: f, cfg: cfg, name: f.operands.name, argv: f.operands.argv}
			return r.run(cmd.Context())
		},
	}
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n%s\n%s\n", cmd.Long, cmd.UsageString(), runNotes)
	})
	flags := cmd.Flags()
	f.flock.register(flags)
	flags.BoolVarP(&f.nonblock, "nonblock", "n", false, "fail rather than wait if the lock is held")
	flags.VarP(&f.wait, "wait", "w", "wait this long for the holder or for the nodes, in seconds or with a unit")
	flags.VarP((*exitCode)(&f.conflictStatus), "conflict-exit-code", "E", "exit `status` if the lock is held")
	flags.Var(&f.ttl, "ttl", "how long the lock outlives a crash (default 10s, or the file's ttl)")
	f.schedule.register(flags)
	flags.Var(&f.grace, "grace", "time for processes that outlive COMMAND, before and after SIGTERM (default 30s)")
	flags.BoolVar(&f.fence, "fence", false,
		"pass a fencing token in REDLOCK_FENCE; a nested run removes it for its own COMMAND")
	return cmd
}

func (f *runFlags) validate(cmd *cobra.Command, args []string) (err error) {
	f.operands, err = f.flock.parseOperands(cmd.Flags(), args)
	switch {
	case f.flock.version:
		return nil
	case err != nil:
		return err
	case f.ttl.set && f.ttl.value == 0:
		return errors.New("--ttl must be positive")
	case f.flock.shared() && f.fence:
		return errors.New("-s cannot be combined with --fence, because concurrent readers have no order")
	case f.flock.shared() && f.schedule.given():
		return errors.New("-s cannot be combined with --every, --at, --id or --once, because their runs must not overlap")
	}
	return cmp.Or(f.schedule.validate(cmd.Flags()), f.flock.validate())
}

// likeFlock reports whether the line has the form of flock(1), and so gets its output and its statuses.
func (f *runFlags) likeFlock() bool { return !f.operands.dashed && !f.schedule.given() }

// lockOptions returns opts and the options that apply to every attempt.
func (f *runFlags) lockOptions(opts ...redlock.LockOption) []redlock.LockOption {
	if f.fence {
		opts = append(opts, redlock.WithFence())
	}
	if f.flock.shared() {
		opts = append(opts, redlock.WithShared())
	}
	return opts
}
