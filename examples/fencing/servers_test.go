package fencing

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// unpackedDir is where `make test-all` unpacks the servers that are not installed.
const unpackedDir = "../../.bin/servers"

// servers lists the servers that TestMain starts and the examples and tests that use them.
var servers = []*struct {
	start    func() (stop func(), err error)
	addr     *string
	examples []string

	// The results of start.
	stop func()
	err  error
}{
	{start: startRedis, addr: &redisAddr, examples: []string{"Example_redis"}},
	{start: startPostgres, addr: &postgresAddr, examples: []string{
		"Example_postgresRow", "Example_postgresJob", "TestReadReport_StaleHolder", "TestInJob_PausedHolder",
	}},
	{start: startS3, addr: &s3Addr, examples: []string{"Example_s3", "TestPutObject_PausedHolder", "TestPutObject_Retry"}},
}

// Each example has a running server or is reported as skipped. An example cannot skip
// itself, so its subtest here does.
func TestServers_Running(t *testing.T) {
	for _, server := range servers {
		for _, example := range server.examples {
			t.Run(example, func(t *testing.T) {
				if server.err != nil {
					t.Skip(server.err)
				}
				require.NoError(t, dial(*server.addr))
			})
		}
	}
}

// exclude adds examples to the -skip flag.
func exclude(examples []string) error {
	skip := flag.Lookup("test.skip").Value
	pattern := "^(" + strings.Join(examples, "|") + ")$"
	if skip.String() != "" {
		pattern += "|" + skip.String()
	}
	return skip.Set(pattern)
}

// findRedis returns the path of the installed Redis or Valkey, or else of the unpacked Redis.
func findRedis() (string, error) {
	path, notInstalled := exec.LookPath("redis-server")
	if notInstalled == nil {
		return path, nil
	}
	if path, err := exec.LookPath("valkey-server"); err == nil {
		return path, nil
	}
	path = filepath.Join(unpackedDir, "redis", "bin", "redis-server")
	if _, err := os.Stat(path); err != nil {
		return "", notInstalled
	}
	return filepath.Abs(path)
}

// findPostgres returns the directory of initdb and postgres. It tries Debian's location,
// PATH and the unpacked server, in that order.
func findPostgres() (string, error) {
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres"); len(found) > 0 {
		return filepath.Dir(found[len(found)-1]), nil
	}
	path, notInstalled := exec.LookPath("postgres")
	if notInstalled == nil {
		return filepath.Dir(path), nil
	}
	tree := filepath.Join(unpackedDir, "postgresql")
	if _, err := os.Stat(tree); err != nil {
		return "", notInstalled
	}
	if os.Getuid() != 0 {
		return filepath.Abs(filepath.Join(tree, "bin"))
	}
	// The server will run as nobody, who may have no access to root's checkout.
	if err := exec.Command("cp", "-a", tree, dir).Run(); err != nil {
		return "", err
	}
	return filepath.Join(dir, "postgresql", "bin"), nil
}
