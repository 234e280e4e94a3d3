package docs_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
)

const deployDir = "examples/deploy/"

// shippedLines returns the lines of a file in examples/deploy that start with one of the settings in a pattern.
func shippedLines(t *testing.T, file, settings string) []string {
	t.Helper()
	lines := regexp.MustCompile(`(?m)^(`+settings+`) .*`).FindAllString(readFile(t, deployDir+file), -1)
	require.Equal(t, "lines of "+file+" for "+settings, len(lines), strings.Count(settings, "|")+1)
	return lines
}

// advisedSettings returns the settings for persistence, eviction and idle connections of a folder.
func advisedSettings(t *testing.T, folder string) []string {
	t.Helper()
	return shippedLines(t, folder+"/redis.conf", "appendonly|appendfsync|save|maxmemory-policy|timeout")
}

func decodeConfig(t *testing.T, text string) (cfg redlock.Config) {
	t.Helper()
	require.NoError(t, yaml.Unmarshal([]byte(text), &cfg))
	return cfg
}

// All deployments have the same server settings, which doctor may not read as "locker".
func TestDeploy_Settings(t *testing.T) {
	t.Parallel()
	for _, folder := range []string{"sentinel", "cluster"} {
		if got, want := advisedSettings(t, folder), advisedSettings(t, "quorum"); !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", folder, got, want)
		}
	}
}

// The shipped "locker" has the documented permissions for every kind of lock, List and doctor.
func TestDeploy_Permissions(t *testing.T) {
	t.Parallel()
	for folder, features := range map[string][]string{
		"quorum": nil, "sentinel": {"replicas"}, "cluster": {"replicas", "cluster"},
	} {
		shipped := strings.Fields(shippedLines(t, folder+"/users.acl", "user locker")[0])
		for _, feature := range append(features, "shared", "restart_guard", "list", "doctor") {
			for rule := range strings.FieldsSeq(additionalACL(t, feature)) {
				if rule != ">secret" && !slices.Contains(shipped, rule) {
					t.Errorf("%s/users.acl lacks %s", folder, rule)
				}
			}
		}
	}
}

// The configuration for Compose differs from that of the quorum only in its addresses.
func TestDeploy_ComposeConfig(t *testing.T) {
	t.Parallel()
	want := decodeConfig(t, readFile(t, deployDir+"quorum/redlock.yaml"))
	got := decodeConfig(t, readFile(t, deployDir+"quorum/redlock.compose.yaml"))
	got.Nodes = want.Nodes
	require.Equal(t, "the settings", got.String(), want.String())
}
