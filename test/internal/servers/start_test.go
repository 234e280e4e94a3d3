package servers

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// wrapped returns a kind that runs a shell script before the installed server. $1 is the configuration file.
func wrapped(t *testing.T, script string) Kind {
	t.Helper()
	server, err := Installed.Program()
	require.NoError(t, err)
	t.Setenv("SERVER", server)
	path := filepath.Join(t.TempDir(), "server")
	require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\n"+script+"\n"+`exec "$SERVER" "$@"`), 0o700))
	launchersMu.Lock()
	defer launchersMu.Unlock()
	launchers[t.Name()] = func() (launcher, error) { return processLauncher(path), nil }
	return Kind{Name: t.Name()}
}

// Valkey is used if the installed Redis is missing or too old.
func TestInstalled_Valkey(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for _, c := range []struct{ name, version, want string }{
		{"valkey-server", "8.1.1", "valkey-server"},
		{"redis-server", "6.0.16", "valkey-server"},
		{"redis-server", "7.0.15", "redis-server"},
	} {
		script := "#!/bin/sh\necho Server v=" + c.version + " sha=0"
		require.NoError(t, os.WriteFile(filepath.Join(dir, c.name), []byte(script), 0o700))
		path, err := Installed.Program()
		require.NoError(t, err)
		require.Equal(t, "Program after installing "+c.version, path, filepath.Join(dir, c.want))
	}
}

// A server starts although the user's locale is missing.
func TestStart_MissingLocale(t *testing.T) {
	t.Setenv("LC_ALL", "xx_XX.UTF-8")
	s := Start(t, wrapped(t, `[ "$LC_ALL" = C ] || { echo invalid locale; exit 1; }`), Options{})
	require.NoError(t, s.Client.Ping(t.Context()).Err())
}

// A server that refuses a cluster without TLS starts with that protection off, and also restarts so.
func TestStart_BusProtection(t *testing.T) {
	kind := wrapped(t, `grep -qx 'cluster-bus-port-protected-mode no' "$1" ||
			{ echo cluster-bus-port-protected-mode is enabled but tls-cluster is disabled; exit 1; }
		grep -v ^cluster- "$1" >plain.conf
		set plain.conf`)
	s := Start(t, kind, Options{Config: []string{"cluster-enabled yes"}})
	s.Restart(t)
	require.NoError(t, s.Client.Ping(t.Context()).Err())
}
