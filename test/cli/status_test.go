//go:build unix

package cli_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

const (
	statusKey = "job:run::status"
	day       = 24 * time.Hour
)

// awaitStatus waits until the status of "job" contains text, because a run waits only briefly for its record.
func (b *bed) awaitStatus(text string) {
	b.Helper()
	require.Eventually(b, func() error {
		if out := b.run("redlock status job", 0); !strings.Contains(out, text) {
			return fmt.Errorf("redlock status = %q, want %q", out, text)
		}
		return nil
	})
}

// requireStatusTTL requires that the status of "job" was set to expire after want, within the last ten minutes.
func (b *bed) requireStatusTTL(want time.Duration) {
	b.Helper()
	got, err := b.servers[0].Client.PTTL(b.Context(), statusKey).Result()
	require.NoError(b, err)
	require.Between(b, "the TTL of the status", got, want-10*time.Minute, want)
}

// Status shows a run in progress, a success and the failures since, on one server and on a quorum.
func TestStatus_Runs(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			b := newBed(t, nodes)
			require.Equal(t, "the status of an unknown job", b.run("redlock status job", 0),
				"state         unknown\nlast run      none is recorded\nlast success  none is recorded\nfailures      0 in a row\n")
			p := b.start("redlock run --id first job -- sh -c 'read line'")
			owner := fmt.Sprintf(":%d, ", p.cmd.Process.Pid)
			b.awaitStatus(owner + "started")
			b.run("redlock status job", 0, "running", "first by ", " ago)", "none is recorded")
			p.send("done\n")
			p.wait(0)
			b.awaitStatus("succeeded")

			for i, flags := range []string{"--id second", "--at-least-once --id third", "--every 1h"} {
				require.Equal(t, "the output", b.run("redlock run "+flags+" job -- sh -c 'exit 3'", 3), "")
				b.awaitStatus(fmt.Sprint(i+1, " in a row"))
			}
			b.run("env TZ=UTC redlock status job", 0,
				"failed", ":00:00Z by ", "first by ", owner+"ended", " UTC (", " ago) after ")
		})
	}
}

// A run fails if it would not count under --at-least-once, even if its status is 0.
func TestStatus_Unfinished(t *testing.T) {
	b := newBed(t, 1)
	b.run("redlock run --id a --grace 0.1 job -- sh -c 'tail -f /dev/null &'", 0, "sent SIGTERM")
	b.awaitStatus("1 in a row")
	p := b.start(`redlock run --id b job -- sh -c 'trap "exit 0" TERM; echo ready; while :; do sleep 0.1; done'`)
	p.expect("ready")
	p.signal(syscall.SIGTERM)
	p.wait(0)
	b.awaitStatus("2 in a row")
	b.run("redlock run --id b job -- false", 0) // it still counts as the run
}

// A run that fails after a signal is interrupted, and has an end. A run that is stopped repeatedly counts once.
func TestStatus_Signal(t *testing.T) {
	const command = ` job -- sh -c 'echo ready; read line; kill $PPID; exec sleep 60'` // its parent is the keeper
	for name, c := range map[string]struct {
		stop   func(*process)
		status int
	}{
		"TERM":   {func(p *process) { p.signal(syscall.SIGTERM) }, 143},
		"INT":    {func(p *process) { p.signal(syscall.SIGINT) }, 130},
		"HUP":    {func(p *process) { p.signal(syscall.SIGHUP) }, 129},
		"Ctrl-C": {func(p *process) { p.send(ctrlC) }, 130},
		"keeper": {func(p *process) { p.send("\n") }, 143},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1)
			interrupt := func(run string, failures int) {
				p := b.startOnTerminal(run + command)
				p.expect("ready")
				c.stop(p)
				p.wait(c.status)
				b.run("redlock status job", 0,
					"interrupted", fmt.Sprintf(":%d, ended ", p.cmd.Process.Pid), " after ", fmt.Sprint(failures, " in a row"))
			}
			for range 3 {
				interrupt(atLeastOnce+"--id 1", 1)
			}
			interrupt("redlock run --id 2", 2)
			b.run("redlock status --json job", 0, "last_run", "ended_at", "interrupted")
		})
	}
}

// A run that loses its lock has failed, even after a signal, and counts each time.
func TestStatus_Lost(t *testing.T) {
	b := newBed(t, 1)
	b.writeRenewing(time.Hour)
	b.write("script", `trap 'echo got HUP' HUP; echo ready; while :; do sleep 0.1; done`)
	for i, signaled := range []bool{false, true} {
		p := b.start(atLeastOnce + "--config config.json --id 1 job -- sh script")
		p.expect("ready")
		if signaled {
			p.signal(syscall.SIGHUP)
			p.expect("got HUP")
		}
		b.run("redlock unlock --yes job", 0)
		p.wait(75, "the lock was lost")
		b.run("redlock status job", 0, "failed", fmt.Sprint(i+1, " in a row"))
	}
}

// Two processes that are killed in turn count as two failures.
func TestStatus_Killed(t *testing.T) {
	b := newBed(t, 1)
	for i := range 2 {
		p := b.start(fmt.Sprintf("redlock run --id %d job -- sleep 60", i))
		b.awaitStatus(fmt.Sprintf(":%d, started", p.cmd.Process.Pid))
		p.signal(syscall.SIGKILL)
		p.wait(137)
		require.NoError(t, b.servers[0].Client.Del(t.Context(), "job").Err()) // as at the end of its TTL
		b.run("redlock status job", 0, "interrupted", fmt.Sprint(i+1, " in a row"))
	}
}

// The JSON has the fields that the manual lists, and neither form lets an ID control the terminal.
func TestStatus_JSON(t *testing.T) {
	b := newBed(t, 1)
	b.run("redlock run --id 'a\x1b[2J' job -- true", 0)
	b.awaitStatus(`"a\x1b[2J" by `)
	at := time.Now().Truncate(time.Second).UTC()
	b.run(fmt.Sprintf("redlock run --at %d job -- false", at.Unix()), 1)
	b.awaitStatus("failed")
	var got struct {
		Name, State string
		Failures    int            `json:"consecutive_failures"`
		Last        map[string]any `json:"last_run"`
		Success     map[string]any `json:"last_success"`
	}
	require.NoError(t, json.Unmarshal([]byte(b.run("redlock status --json job", 0, `a\u001b[2J`)), &got))
	require.Equal(t, "the summary", fmt.Sprint(got.Name, " ", got.State, " ", got.Failures), "job failed 1")
	require.Equal(t, "scheduled_at", got.Last["scheduled_at"], any(at.Format(time.RFC3339)))
	for _, field := range []string{"id", "owner", "started_at", "ended_at", "state"} {
		require.Equal(t, field+" is in both runs", got.Last[field] != nil && got.Success[field] != nil, true)
	}
}

// With --max-age, the exit status says whether a run has succeeded within that time, or that there is no quorum.
func TestStatus_MaxAge(t *testing.T) {
	b := newBed(t, 1)
	b.run("redlock status --max-age 25h job", 1, "unknown", "no run of", "is known to have succeeded", "25h")
	b.run("redlock run --id a job -- true", 0)
	b.awaitStatus("succeeded")
	b.run("redlock run --id b job -- false", 1)
	b.run("redlock status --max-age 25h job", 0)
	b.run("redlock status --max-age 1ms job", 1)
	for _, bad := range []string{"--max-age 0 job", "--max-age soon job", "", "job other"} {
		b.run("redlock status "+bad, 64)
	}
	b.servers[0].Client.Set(t.Context(), "data:run::status", password, 0)
	b.run("redlock status data", 78, "holds data", "key_prefix")
	b.servers[0].Kill(t)
	b.run("redlock status --max-age 25h job", 69, "no quorum")
}

// The retention limits the status only with --at alone.
func TestStatus_Retention(t *testing.T) {
	at := fmt.Sprint("--at ", time.Now().Unix())
	b := newBed(t, 1)
	for flags, want := range map[string]time.Duration{
		at: 2 * time.Hour, at + " --every 1m": 35 * day, "--every 1h": 35 * day, "--id 1": 35 * day,
	} {
		require.NoError(t, b.servers[0].Client.Del(t.Context(), statusKey).Err())
		b.run("redlock run --retention 2h "+flags+" job -- echo ran", 0, "ran")
		b.requireStatusTTL(want)
	}
}

// Reading a status renews it to 35 days if less than 90% of that is left, and never shortens it.
func TestStatus_Renewal(t *testing.T) {
	b := newBed(t, 1)
	b.run("redlock run --id 1 job -- true", 0)
	for left, want := range map[time.Duration]time.Duration{
		time.Hour: 35 * day, 31 * day: 35 * day, 32 * day: 32 * day, 100 * day: 100 * day,
	} {
		require.NoError(t, b.servers[0].Client.PExpire(t.Context(), statusKey, left).Err())
		b.run("redlock status job", 0, "succeeded")
		b.requireStatusTTL(want)
	}
}

// A server that refuses to renew the status still answers the read.
func TestStatus_RenewalRefused(t *testing.T) {
	for name, refuse := range map[string][]any{
		"no PEXPIRE":       {"ACL", "SETUSER", "default", "-pexpire"},
		"read-only user":   {"ACL", "SETUSER", "default", "-@write"},
		"too few replicas": {"CONFIG", "SET", "min-replicas-to-write", 1},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, 1)
			client := b.servers[0].Client
			b.run("redlock run --id 1 job -- true", 0)
			require.NoError(t, client.PExpire(t.Context(), statusKey, time.Hour).Err())
			require.NoError(t, client.Do(t.Context(), refuse...).Err())
			b.run("redlock status job", 0, "succeeded")
			b.requireStatusTTL(time.Hour)
		})
	}
}
