//go:build full

package docs_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/command"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// buildCommand returns the path of the redlock command.
func buildCommand(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, command.Build(root, dir))
	return filepath.Join(dir, "redlock")
}

// runDoctor runs the words of a redlock doctor command in dir, and returns a line for each warning and failure.
func runDoctor(t *testing.T, program, dir string, words []string) string {
	t.Helper()
	doctor := exec.CommandContext(t.Context(), program, append(words[1:], "--json")...)
	doctor.Dir = dir
	out, runErr := doctor.CombinedOutput()
	var report struct {
		Findings []struct{ Check, Status, Detail string }
	}
	if err := json.Unmarshal(out, &report); err != nil || len(report.Findings) == 0 {
		t.Fatalf("doctor: %v, %v:\n%s", runErr, err, out)
	}
	var problems strings.Builder
	for _, f := range report.Findings {
		if f.Status == "warning" || f.Status == "failed" {
			fmt.Fprintf(&problems, "%s %s: %s\n", f.Check, f.Status, f.Detail)
		}
	}
	return problems.String()
}

// doctor runs the check of the README; see runDoctor.
func (d *deployment) doctor(program string) string {
	d.t.Helper()
	dir := d.t.TempDir()
	require.NoError(d.t, os.WriteFile(filepath.Join(dir, "redlock.yaml"), []byte(d.files["redlock.yaml"]), 0o600))
	return runDoctor(d.t, program, dir, deployCommands(d.t, "Check")[0])
}

// If "default" has no permissions, doctor warns, and the restart of the drill loses locks. The command of
// docs/deployment.md cures both, and does not open the servers.
func TestDoctor_DefaultUser(t *testing.T) {
	t.Parallel()
	program := buildCommand(t)
	var grant string
	for _, span := range pages.Spans(readFile(t, "docs/deployment.md")) {
		if strings.HasPrefix(span, "ACL SETUSER default ") {
			grant = span
		}
	}
	for name, rules := range map[string]string{"off": "off", "password alone": "on >secret"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := &drill{deployment: newDeployment(t, servers.Redis70, quorumLayout)} // later series may get the fix
			d.admin = "admin"
			d.edit("users.acl", "user default", "user default "+rules+"\nuser admin")
			d.start()
			problems := d.doctor(program)
			require.Equal(t, "warnings in "+problems, strings.Count(problems, "persistence warning: a restart can"), 3)
			require.ErrorIs(t, d.crashAll(), errGone)

			d.administer(grant)
			require.NoError(t, d.crashAll())
			problems = d.doctor(program)
			require.Equal(t, "warnings in "+problems, strings.Count(problems, "persistence"), 0)
			d.requireRefused("", "")
		})
	}
}

// Doctor warns of the Sentinels' logins with which locking works, but a failover does not.
func TestDoctor_SentinelLogin(t *testing.T) {
	t.Parallel()
	program := buildCommand(t)
	const login = "sentinel auth-pass locks " + adminPassword
	startWith := func(file, old, replacement string) func(*deployment) {
		return func(d *deployment) {
			d.edit(file, old, replacement)
			d.start()
		}
	}
	for name, setUp := range map[string]func(*deployment){
		"no channels":  startWith("users.acl", "~* &* +@all", "~* +@all"),
		"no auth-pass": startWith("sentinel.conf", login, ""),
		"locker": startWith("sentinel.conf", login,
			"sentinel auth-user locks locker\nsentinel auth-pass locks "+lockerPassword),
		"shared password": changeSharedPassword,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDeployment(t, servers.Default, sentinelLayout)
			setUp(d)
			m := d.connect()
			d.await(func() error { return m.Do(t.Context(), "job", noWork) }) // the quarantine outlasts a Sentinel's start
			problems := d.doctor(program)
			require.Equal(t, "warnings in "+problems, strings.Count(problems, "failover warning"), 1)
		})
	}
}

// changeSharedPassword gives both users one password. It then changes that for "locker", and for all that have it.
func changeSharedPassword(d *deployment) {
	d.edit("users.acl", lockerPassword, adminPassword)
	d.start()
	d.awaitHealthy()
	d.administer("ACL SETUSER locker >" + lockerPassword)
	d.administer("CONFIG SET masterauth " + lockerPassword)
	d.administer("SENTINEL SET locks auth-pass " + lockerPassword)
	d.administer("ACL SETUSER locker <" + adminPassword)
}
