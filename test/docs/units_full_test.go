//go:build full

package docs_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The command lines of the crontab and of the systemd unit run their programs as "locker" on the shipped quorum.
func TestDeploy_CrontabAndUnit(t *testing.T) {
	t.Parallel()
	program := buildCommand(t)
	d := newDeployment(t, servers.Default, quorumLayout)
	d.start()
	config := filepath.Join(t.TempDir(), "redlock.yaml")
	require.NoError(t, os.WriteFile(config, []byte(d.files["redlock.yaml"]), 0o600))
	commandLine := regexp.MustCompile(`(?m)^(?:ExecStart=|[\d* ]+)/usr/local/bin/redlock (.*) -- /`)
	for _, page := range []string{"docs/jobs.md", "docs/cli.md"} {
		match := commandLine.FindStringSubmatch(readFile(t, page))
		require.Equal(t, page+" has a command line", match != nil, true)
		args := strings.Fields(match[1] + " -- echo ran")
		for i := range args {
			args[i] = strings.Replace(args[i], "/etc/redlock.yaml", config, 1)
		}
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if err != nil || string(out) != "ran\n" {
			t.Errorf("%s: redlock %s printed %q, %v; want it to run its program", page, match[1], out, err)
		}
	}
}
