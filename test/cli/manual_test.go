//go:build unix

package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// The examples in the manual succeed, and those with a script run it.
func TestManual_Examples(t *testing.T) {
	b := newBed(t, 1)
	b.write("job.sh", "echo the script ran")
	for _, row := range pages.Rows(t, "../..", "Command line", "Purpose") {
		line := pages.Spans(row[0])[0]
		ran := strings.Contains(b.run(line, 0), "the script ran")
		require.Equal(t, line+": ran the script", ran, strings.Contains(line, "job.sh"))
	}
}

// With the manual's crontab line on two machines, one of them dumps, and then either reports or alerts. The other
// leaves its file alone, and so does a dump that fails. If they cannot use the nodes, both alert.
func TestManual_Crontab(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/jobs.md")
	require.NoError(t, err)
	match := regexp.MustCompile(`(?m)^30 4 \* \* \* (.*\./dump.*)$`).FindSubmatch(page)
	require.Equal(t, "docs/jobs.md has the line", match != nil, true)
	line := strings.NewReplacer("/usr/local/bin/", "", "/etc/", "").Replace(string(match[1]))

	for name, c := range map[string]struct {
		dump string
		want cronResult
	}{
		"dump succeeds": {"echo new", cronResult{output: "report\n", file: "new\n"}},
		"dump fails":    {"echo partial; exit 1", cronResult{output: "alert\n", file: "old\n"}},
	} {
		t.Run(name, func(t *testing.T) {
			got := newBed(t, 1).runCrontab(line, c.dump)
			skipped := cronResult{file: "old\n"}
			if !slices.Contains(got, c.want) || !slices.Contains(got, skipped) {
				t.Errorf("the machines have %q, want %q and %q", got, c.want, skipped)
			}
		})
	}
	t.Run("wrong password", func(t *testing.T) {
		b := newBed(t, 1)
		b.nodes = strings.Replace(b.nodes, password, "wrong", 1)
		for _, got := range b.runCrontab(line, "echo new") {
			if !strings.HasSuffix(got.output, "alert\n") || got.file != "old\n" {
				t.Errorf("a machine has %q, want an alert and the old file", got)
			}
		}
	})
}

// The manual's line with --at-least-once repeats a script until it has succeeded, and ends one that ignores SIGTERM.
func TestManual_CrontabAtLeastOnce(t *testing.T) {
	if exec.CommandContext(t.Context(), "timeout", "-v", "1m", "true").Run() != nil {
		t.Skip("this test needs the timeout of GNU coreutils")
	}
	page, err := os.ReadFile("../../docs/jobs.md")
	require.NoError(t, err)
	match := regexp.MustCompile(`(?m)^\*/10 4-23 \* \* \* (.*)$`).FindSubmatch(page)
	require.Equal(t, "docs/jobs.md has the line", match != nil, true)
	b := newBed(t, 1)
	b.write("redlock.yaml", fmt.Sprintf("nodes: %q\n", b.nodes))
	b.write("date", "#!/bin/sh\necho 2026-01-31") // the real one can change during the test
	line := "PATH=$PWD:$PATH\n" +
		strings.NewReplacer("/usr/local/bin/", "", "/etc/", "", "/opt/", "./").Replace(string(match[1]))
	b.write("line", line)
	b.write("impatient", strings.NewReplacer("1m", "0.1", "2h", "0.5").Replace(line)+" || echo failed")
	b.write("backup.sh", "#!/bin/sh\ntrap '' TERM\nexec sleep 3600")
	b.run("sh impatient", 0, "sending signal TERM", "failed")
	b.write("backup.sh", "#!/bin/sh\nexit 3")
	b.run("sh line", 3)
	b.write("backup.sh", "#!/bin/sh\necho saved")
	for _, want := range []string{"saved\n", ""} {
		require.Equal(t, "the output", b.run("sh line", 0), want)
	}
}

// With the steps of "A job did not run", a run that has failed is repeated for its own time or key.
func TestManual_RepeatRun(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/troubleshooting.md")
	require.NoError(t, err)
	step := func(start string) string {
		match := regexp.MustCompile("`(" + start + "[^`]*)`").FindSubmatch(page)
		require.Equal(t, "docs/troubleshooting.md has "+start, match != nil, true)
		return string(match[1])
	}
	list := strings.ReplaceAll(step("redlock list --marks"), "NAME", "job")
	yesterday := time.Now().Add(-day).UTC().Truncate(time.Minute).Format(time.RFC3339)
	for run, flags := range map[string]string{
		yesterday:    "--every 1m " + strings.ReplaceAll(step("--at TIME"), "TIME", yesterday),
		"2026-01-31": "--id 2026-01-31",
	} {
		t.Run(strings.Fields(flags)[0], func(t *testing.T) {
			b := newBed(t, 1)
			b.run("redlock run "+flags+" job -- false", 1)
			b.awaitStatus("failed")
			repeat := "redlock run " + flags + " job -- printenv REDLOCK_RUN"
			require.Equal(t, "the output beside the mark", b.run(repeat, 0), "")
			listed := strings.Split(b.run(list, 0), "\n")
			b.run("redlock unlock --yes "+strings.Fields(listed[1])[0], 0)
			require.Equal(t, "the output of the repeated run", b.run(repeat, 0), run+"\n")
			b.awaitStatus("succeeded")
		})
	}
}

// A cronResult is what a crontab line has printed on one machine, and what it has left in db.sql.
type cronResult struct{ output, file string }

// runCrontab runs line on two machines within one period of a minute. dump is the code of the program ./dump.
func (b *bed) runCrontab(line, dump string) (results []cronResult) {
	b.Helper()
	period := func() time.Time { return time.Now().Add(2 * time.Second).Truncate(time.Minute) } // see Job.Run
	var machines []*bed
	for range 2 {
		m := &bed{T: b.T, dir: b.TempDir()}
		m.write("redlock.yaml", fmt.Sprintf("nodes: %q\n", b.nodes))
		m.write("line", line)
		m.write("dump", "#!/bin/sh\n"+dump)
		m.write("report", "#!/bin/sh\necho report")
		m.write("alert", "#!/bin/sh\necho alert")
		m.write("db.sql", "old\n")
		machines = append(machines, m)
	}
	first := period()
	for i, p := range []*process{machines[0].start("sh line"), machines[1].start("sh line")} {
		output := p.wait(0)
		file, err := os.ReadFile(filepath.Join(machines[i].dir, "db.sql"))
		require.NoError(b, err)
		results = append(results, cronResult{output: output, file: string(file)})
	}
	if !period().Equal(first) { // unlike cron, the test can start at the end of a period
		require.NoError(b, b.servers[0].Client.FlushAll(b.Context()).Err())
		return b.runCrontab(line, dump)
	}
	return results
}
