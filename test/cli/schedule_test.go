//go:build unix

package cli_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Each identity runs once on one of several machines, even if it fails. A manual run changes nothing.
func TestSchedule_Identity(t *testing.T) {
	b := newBed(t, 3)
	now := time.Now().Truncate(time.Second)
	for name, flags := range map[string][]string{
		"period": {"--every 3650d", "--every 3650d"},
		"time":   {fmt.Sprint("--at ", now.Unix()), "--at " + now.In(time.FixedZone("", 7200)).Format(time.RFC3339)},
		"key":    {"--id 2026-01-31", "--id=2026-01-31"},
	} {
		var triggers []*process
		for i := range 4 {
			triggers = append(triggers, b.start("redlock run "+flags[i%2]+" "+name+" -- echo ran"))
		}
		output := ""
		for _, p := range triggers {
			output += p.wait(0)
		}
		if output != "ran\n" {
			t.Errorf("%s: the output is %q, want one run", name, output)
		}
		b.run("redlock run "+name+" -- echo by hand", 0, "by hand")
		b.run("redlock run --skip-exit-code 9 "+flags[0]+" "+name+" -- true", 9)
	}
	b.run("redlock run --id next key -- no-such-program", 127)
	b.run("redlock run --id next key no-such-program", 127)
	b.run("redlock run --id next key -- sh -c 'exit 7'", 7)
	b.run("redlock run --id next key -- sh -c 'exit 7'", 0)
	b.run("redlock unlock --yes key:run:next", 0)
	b.run("redlock run --id next key -- sh -c 'exit 7'", 7)
}

// An ID with a substitution that nothing has expanded is refused, because it would be the same in every run.
func TestSchedule_UnexpandedID(t *testing.T) {
	b := newBed(t, 1)
	for _, id := range []string{"$(date +%F)", "$(JOB_NAME)", "${JOB_NAME}", "backup-${DAY}", `"$(date +%F)"`} {
		b.run("redlock run --id '"+id+"' job -- true", 64, "--id", "nothing has expanded")
	}
	require.Equal(t, "keys", b.servers[0].Client.DBSize(t.Context()).Val(), 0)
	for _, id := range []string{`"$(date +%F)"`, `'$143273582443PhrSn:example.org'`, `'Job$Step(1){a}'`, `'a$'`} {
		b.run("redlock run --id "+id+" job -- echo ran", 0, "ran")
	}
}

// A late trigger counts for its own period, and neither repeats it nor cancels the next.
// A run releases its lock.
func TestSchedule_LateTrigger(t *testing.T) {
	b := newBed(t, 1)
	hour := time.Now().Truncate(time.Hour)
	at := func(d time.Duration) string {
		return fmt.Sprint("redlock run --every 1h --skip-exit-code 9 --at @", hour.Add(d).Unix(), " job -- echo ran")
	}
	b.run(at(-time.Hour), 0, "ran")
	b.run(at(-time.Minute), 9)
	b.run(at(0), 0, "ran")
	b.requireKeys(0)
	b.run(at(-200*time.Hour), 78, "--at", "to run it anyway, raise --retention")
	b.run(strings.Replace(at(-200*time.Hour), "--at", "--retention 300h --at", 1), 0, "ran")
}

// A run that an earlier one blocks is reported without a terminal, and can start later.
func TestSchedule_Blocked(t *testing.T) {
	b := newBed(t, 1)
	holder := b.hold()
	const message = "blocked by an earlier run"
	blocked := []*process{
		b.start("redlock run -n --id 1 job -- true"), b.start("redlock run -n -E 5 --every 1d job -- true"),
	}
	b.run("redlock run -w 0.1 --once 1h job -- true", 0, message)
	blocked[0].wait(1, message)
	blocked[1].wait(5, message)
	waiting := b.start("redlock run -w 60 --id 1 job -- echo ran")
	holder.send("\n")
	holder.wait(7)
	waiting.wait(0, "ran")
}

// An outage at the trigger does not lose the run.
func TestSchedule_Outage(t *testing.T) {
	b := newBed(t, 0)
	s := b.add(servers.Options{})
	s.Kill(t)
	var triggers []*process
	// By default, --every waits for one and a half TTLs.
	for _, flags := range slices.Repeat([]string{"--every 3650d --ttl 1m a", "--once 1h -w 60 b"}, 2) {
		triggers = append(triggers, b.start("redlock run "+flags+" -- echo ran"))
	}
	b.run("redlock run --once 1h c -- true", 69) // so the others have met the outage too
	s.Restart(t)
	output := ""
	for _, p := range triggers {
		output += p.wait(0)
	}
	if strings.Count(output, "ran") != 2 {
		t.Errorf("the output is %q, want one run of each job", output)
	}
}

// The mark of a longer period does not block a shorter one.
func TestSchedule_ShorterPeriod(t *testing.T) {
	b := newBed(t, 1)
	b.run("redlock run --once 24h job -- echo daily", 0, "daily")
	b.run("redlock run --once 1h job -- echo often", 0, "often")
	b.requireKeys(0)
	b.run("redlock run --once 1h -E 9 job -- true", 9)
}

// A run is remembered for longer than the restart guard allows a lock to last.
func TestSchedule_RestartGuard(t *testing.T) {
	b := newBed(t, 1)
	b.writeGuarded()
	b.admit()
	b.run("redlock run --config guard.yaml --id 1 job -- echo ran", 0, "ran")
	b.run("redlock run --config guard.yaml --id 1 --skip-exit-code 9 job -- true", 9)
}

// A machine that cannot start the command leaves the run to the others. A command that has started does not.
func TestSchedule_NotStarted(t *testing.T) {
	b := newBed(t, 3)
	for i, broken := range []struct {
		text   string
		status int
	}{
		{"#!/no/such/interpreter\n", 127},
		{"#!/usr/bin/env no-such-interpreter\n", 127},
		{"#!/bin/sh\r\n", 127},
		{"#!/etc/passwd\n", 126},
		{"\x7fELF for another processor", 126}, // only the kernel can tell
	} {
		b.write("program", broken.text)
		for _, flags := range []string{"--every 3650d", "--once 1h"} {
			run := fmt.Sprintf("redlock run %s job%d ", flags, i)
			b.run(run+"-- ./program", broken.status, "failed to execute")
			b.run(run+"./program", broken.status, "failed to execute")
			b.run(run+"echo ran", 0, "ran")
		}
	}
	for _, command := range []string{"-c 'no-such-program >log 2>&1'", "-c './missing a'", "-- sh -c missing"} {
		b.run("redlock run --id 1 job "+command, 127, "failed to execute")
	}
	b.run("redlock run --id 2 job -c 'missing 2>/dev/null || echo ran'", 0, "ran")
	b.run("redlock run --id 1 job -- sh -c 'exit 127'", 127)
	b.run("redlock run --id 1 --skip-exit-code 9 job -- true", 9)
}

// A period in months or years is refused without the advice to use days, which would skip runs.
func TestSchedule_Months(t *testing.T) {
	b := newBed(t, 0)
	for _, flags := range []string{"--every 1month", "--every 1M", "--every '2 years'", "--once 1mo"} {
		out := b.run("redlock run "+flags+" job -- true", 64, "--every 1m", "crontab", "--id")
		if strings.Contains(out, "days") || strings.Contains(out, "30d") {
			t.Errorf("%s: the message advises days: %s", flags, out)
		}
	}
	b.run("redlock run --id 1 --retention 1month job -- true", 64, "use days, as in 30d")
}

// A skipped run is silent, except under --verbose.
func TestSchedule_Verbose(t *testing.T) {
	b := newBed(t, 1)
	for _, flags := range []string{"--id 1", "--once 1h"} {
		b.run("redlock run "+flags+" job -- true", 0)
		require.Equal(t, "output", b.run("redlock run "+flags+" job -- true", 0), "")
		b.run("redlock run --verbose "+flags+" job -- true", 0, "has already")
	}
}

// A finished run whose mark is left on a minority is not reported as one to repeat.
func TestSchedule_MinorityMark(t *testing.T) {
	b := newBed(t, 3)
	first := b.start("redlock run --id 1 job -- sh -c 'read line'")
	b.awaitOnAll("job:run:1", "is held") // a run that has ended waits only briefly for the last node
	first.send("\n")
	first.wait(0)
	b.servers[0].Kill(t)
	require.NoError(t, b.servers[1].Client.FlushAll(t.Context()).Err())
	text := b.run("redlock run -n --id 1 job -- echo again", 69, "probably started elsewhere")
	if strings.Contains(text, "again") || strings.Contains(text, "release") {
		t.Errorf("the run is repeated, or the user is told to repeat it:\n%s", text)
	}
}

// Identified by their minute, the triggers of any crontab line are separate runs, also when the clocks change.
func TestSchedule_DaylightSaving(t *testing.T) {
	b := newBed(t, 1)
	for name, triggers := range map[string][]string{
		"chicago": {"2026-03-07T18:00:00-06:00", "2026-03-08T00:00:00-06:00", "2026-03-08T06:00:00-05:00"},
		"london":  {"2026-03-29T00:00:00Z", "2026-03-30T00:00:00+01:00"},
		"45":      {"2026-03-01T00:00:00Z", "2026-03-01T00:45:00Z", "2026-03-01T01:00:00Z"},
	} {
		for _, at := range triggers {
			const run = "redlock run --every 1m --retention 20000d --skip-exit-code 9 --at %s %s -- true"
			b.run(fmt.Sprintf(run, at, name), 0)
			b.run(fmt.Sprintf(run, strings.Replace(at, ":00Z", ":20Z", 1), name), 9)
		}
	}
}

// A trigger just before a period belongs to that period, and waits for it.
func TestSchedule_EarlyTrigger(t *testing.T) {
	b := newBed(t, 1)
	// A period of about an hour that starts in two seconds. Periods count from the year 1.
	start := time.Now().Add(2 * time.Second)
	hours := (start.Unix() - time.Time{}.Unix()) / 3600
	period := time.Hour + start.Sub(start.Truncate(time.Hour))/time.Duration(hours)
	run := fmt.Sprintf("redlock run --every %v --skip-exit-code 9 ", period)
	b.run(run+"job -- echo ran", 0, "ran")
	if early := time.Until(start.Truncate(period)); early > 0 {
		t.Errorf("the run has ended %v before its period", early)
	}
	b.run(fmt.Sprint(run, "--at ", start.Unix()+1, " job -- true"), 9)
}

// A scheduled run whose NAME seems to be missing gets a warning without a terminal, and still runs.
func TestSchedule_MissingName(t *testing.T) {
	b := newBed(t, 1)
	b.write("a.sh", "echo ran")
	for args, want := range map[string]bool{
		"--every 1h -- sh ./a.sh":  true,
		"--once 1h -- sh ./a.sh":   true,
		"--id 1 -- sh -c ./a.sh":   true,
		"--id 2 -- nightly ./a.sh": false,
		"--id 3 sh -- ./a.sh":      false,
		"--id 4 -- sh -- ./a.sh":   false,
		"--id 5 sh ./a.sh":         false,
		"-- sh ./a.sh":             false,
	} {
		warned := strings.Contains(b.run("redlock run "+args, 0, "ran"), "is taken as the lock's name")
		require.Equal(t, "a warning for "+args, warned, want)
	}
}

// A scheduled command gets the ID of its run, which a nested run replaces only if it has a schedule too.
func TestSchedule_RunID(t *testing.T) {
	b := newBed(t, 1)
	at := time.Now().Truncate(time.Second)
	for flags, want := range map[string]string{
		"--id 'by hand'": "by hand",
		"--at " + at.In(time.FixedZone("east", 3600)).Format(time.RFC3339): at.UTC().Format(time.RFC3339),
		fmt.Sprint("--every 1h --at ", at.Unix()):                          at.Truncate(time.Hour).UTC().Format(time.RFC3339),
		"--once 1h":                          "",
		"--id a outer -- redlock run":        "a",
		"--id b outer -- redlock run --id c": "c",
	} {
		got := b.run("redlock run "+flags+" job -- sh -c 'echo $REDLOCK_RUN'", 0)
		require.Equal(t, "the output of "+flags, got, want+"\n")
	}
	b.run("redlock run --every 1m job -- sh -c 'echo $REDLOCK_RUN'", 0, ":00Z")
}
