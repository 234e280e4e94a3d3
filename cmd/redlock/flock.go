package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// flockFlags are the flags that run has for the sake of flock(1). It accepts -F, which has no effect,
// and -x and -e, which select the default mode.
type flockFlags struct {
	script                           string
	mode                             string // the last of "exclusive", "shared" and "unlock", or empty
	verbose, detach, noFork, version bool
}

func (f *flockFlags) register(flags *pflag.FlagSet) {
	flags.SetNormalizeFunc(expandFlockOption)
	flags.SetInterspersed(false) // see parseOperands
	flags.StringVarP(&f.script, "command", "c", "", "run this `string` with $SHELL -c")
	flags.BoolVarP(&f.detach, "close", "o", false, "release the lock when COMMAND exits, and leave its children running")
	flags.BoolVar(&f.verbose, "verbose", false, "report the wait, the command and conflicts")
	flags.BoolVarP(&f.noFork, "no-fork", "F", false, "")
	flags.BoolVarP(&f.version, "version", "V", false, "")
	mode := func(name, shorthand, mode string) {
		flags.BoolFuncP(name, shorthand, "", func(string) error {
			f.mode = mode
			return nil
		})
	}
	mode("exclusive", "x", "exclusive")
	mode("exclusive-e", "e", "exclusive") // a flag has only one shorthand
	mode("shared", "s", "shared")
	mode("unlock", "u", "unlock")
	for _, name := range []string{"no-fork", "version", "exclusive", "exclusive-e", "unlock"} {
		_ = flags.MarkHidden(name)
	}
	flags.Lookup("shared").Usage = "share the lock with other runs that have -s"
}

// flockOptions maps the long options of flock(1) to flags.
var flockOptions = map[string]string{
	"close": "close", "conflict-exit-code": "conflict-exit-code", "exclusive": "exclusive", "help": "help",
	"nb": "nonblock", "no-fork": "no-fork", "nonblocking": "nonblock", "shared": "shared", "timeout": "wait",
	"unlock": "unlock", "verbose": "verbose", "version": "version", "wait": "wait",
}

// expandFlockOption accepts what is an unambiguous abbreviation for flock(1). The other flags are
// not abbreviated, so that a new one breaks no command line.
func expandFlockOption(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	var matches []string
	for option, flag := range flockOptions {
		if strings.HasPrefix(option, name) {
			matches = append(matches, flag)
		}
	}
	if len(matches) == 1 {
		name = matches[0]
	}
	return pflag.NormalizedName(name)
}

func (f *flockFlags) shared() bool { return f.mode == "shared" }

func (f *flockFlags) validate() error {
	switch {
	case f.mode == "unlock":
		return errors.New("-u is not supported: the lock is released when the command ends; see 'redlock unlock'")
	case f.noFork && f.detach:
		return errors.New("--no-fork and --close cannot be combined")
	}
	return nil
}

// operands are the arguments of run that are not flags.
type operands struct {
	name   string
	argv   []string
	dashed bool // "--" precedes the command, which flock(1) does not allow

	dashedName bool // "--" precedes NAME instead, as it does if NAME has been forgotten
}

var errOperands = errors.New("expected NAME COMMAND, NAME -c STRING or NAME -- COMMAND")

// parseOperands parses the arguments from NAME on. Flags that follow NAME end at "--", and
// everything from the command on belongs to the command.
func (f *flockFlags) parseOperands(flags *pflag.FlagSet, args []string) (operands, error) {
	if len(args) == 0 || args[0] == "" {
		return operands{}, errOperands
	}
	dashedName := flags.ArgsLenAtDash() == 0
	rest := args[1:]
	errScript := errors.New("-c requires exactly one argument; quote the command")
	if len(rest) > 2 && (rest[0] == "-c" || rest[0] == "--command") {
		return operands{}, errScript
	}
	if err := flags.Parse(rest); err != nil {
		return operands{}, err
	}
	if help, _ := flags.GetBool("help"); help {
		return operands{}, pflag.ErrHelp
	}
	o := operands{name: args[0], argv: flags.Args()}
	if len(rest) == 0 {
		o.argv = nil
	}
	parsed := rest[:len(rest)-len(o.argv)]
	o.dashed = len(parsed) > 0 && parsed[len(parsed)-1] == "--"
	o.dashedName = dashedName && !o.dashed
	_, notNumber := strconv.Atoi(o.name)
	switch {
	case flags.Changed("command") && len(o.argv) > 0:
		return o, errScript
	case flags.Changed("command"):
		// Windows has no /bin/sh, so SHELL must be set there.
		o.argv = []string{cmp.Or(os.Getenv("SHELL"), "/bin/sh"), "-c", f.script}
	case len(rest) == 0 && notNumber == nil:
		return o, errors.New("a file descriptor cannot hold a distributed lock; use NAME COMMAND")
	case len(o.argv) == 0:
		return o, errOperands
	case len(parsed) > 0 && !o.dashed:
		return o, errors.New("flags must precede NAME, or be followed by -- COMMAND")
	}
	return o, nil
}

// reportAcquired prints what flock --verbose does, on the same stream.
func reportAcquired(waited time.Duration, program string) {
	fmt.Printf("redlock: getting lock took %.6f seconds\nredlock: executing %s\n", waited.Seconds(), program)
}
