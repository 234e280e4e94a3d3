// Package servers starts the Redis and Valkey servers for the tests and the benchmarks.
//
// The build tag "full" selects one of two tiers:
//
//   - Without it, every server is a process of the [Installed] server, whichever [Kind]
//     a test names. Docker is neither needed nor linked. A test that depends on the version
//     of its server therefore belongs in a file with the tag.
//   - With it, each kind is its own version. It runs in a container if Docker has its image,
//     and otherwise as a program that is installed, or that scripts/servers.sh has unpacked
//     under .bin/servers. Containers use host networking, so that both look the same to a test.
//
// A test that names [Default], or ranges over [All], runs in both tiers. A server that is not
// available fails the test.
//
// Each server has a directory of its own, which has the same path in a container, for its
// configuration, certificates, unix socket, data and log.
package servers

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// Kind is a server program and its version.
type Kind struct {
	// Name identifies the kind in test names and messages.
	Name string

	images  []string // in order of preference
	program string
	oldest  int // major version of an installed program
	newest  int // 0 for no limit
}

// The supported servers.
var (
	Redis60 = Kind{
		Name:    "redis-6.0",
		images:  []string{"redlock-test:bullseye", "redis:6.0"},
		program: "redis-server", oldest: 6, newest: 6,
	}
	Redis70 = Kind{
		Name:    "redis-7.0",
		images:  []string{"redlock-test:bookworm", "redis:7.0"},
		program: "redis-server", oldest: 7, newest: 7,
	}
	Redis80 = Kind{
		Name:    "redis-8.0",
		images:  []string{cmp.Or(os.Getenv("REDLOCK_TEST_IMAGE"), "redis:8.0"), "redlock-test:trixie"},
		program: "redis-server", oldest: 8, newest: 8,
	}
	Valkey81 = Kind{
		Name:    "valkey-8.1",
		images:  []string{"valkey/valkey:8.1", "redlock-test:trixie"},
		program: "valkey-server", oldest: 8, newest: 8,
	}
)

// Valkey9 is the first server with several databases in cluster mode. It is not in [All],
// to keep a full run short; tests select it by name.
var Valkey9 = Kind{
	Name:    "valkey-9",
	images:  []string{"valkey/valkey:9", "redlock-test:forky"},
	program: "valkey-server", oldest: 9, newest: 9,
}

// Installed is the redis-server or valkey-server on the PATH, in any version from 7.0 on, or else
// the Redis that `make redis` has unpacked. It never runs in a container.
var Installed = Kind{Name: "installed", program: "redis-server", oldest: 7}

// String returns the name of the kind.
func (k Kind) String() string { return k.Name }

// Missing returns the reason why the kind cannot run here, or "" if it can.
func (k Kind) Missing() string {
	if _, err := k.find(); err != nil {
		return err.Error()
	}
	return ""
}

// A launcher starts the program of one kind with the given arguments and environment.
type launcher func(ctx context.Context, args, env []string, dir string) (runner, error)

var (
	launchersMu sync.Mutex
	launchers   = map[string]func() (launcher, error){} // by kind; guarded by launchersMu
)

// find looks for the kind once per process: images come and go between runs, not
// within one.
func (k Kind) find() (launcher, error) {
	launchersMu.Lock()
	once := launchers[k.Name]
	if once == nil {
		once = sync.OnceValues(k.look)
		launchers[k.Name] = once
	}
	launchersMu.Unlock()
	return once()
}

// Program returns the path of the installed program, or else of the unpacked one.
func (k Kind) Program() (string, error) {
	path, err := k.lookInstalled(k.program)
	if err == nil {
		return path, nil
	}
	if k.Name == Installed.Name {
		if path, err := k.lookInstalled("valkey-server"); err == nil {
			return path, nil
		}
	}
	if path, ok := k.lookUnpacked(); ok {
		return path, nil
	}
	return "", err
}

// lookUnpacked searches .bin/servers of the checkout that contains the working directory.
func (k Kind) lookUnpacked() (string, bool) {
	name := k.Name
	if name == Installed.Name {
		name = "redis"
	}
	dir, err := os.Getwd()
	if err != nil {
		return "", false
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "scripts", "servers.sh")); err == nil {
			path, err := exec.LookPath(filepath.Join(dir, ".bin", "servers", name, "bin", k.program))
			return path, err == nil
		}
	}
	return "", false
}

func (k Kind) lookInstalled(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("no %s is installed", program)
	}
	out, err := exec.Command(path, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("%s --version: %w", path, err)
	}
	// Redis and Valkey both write "... v=7.0.15 sha=...".
	_, version, _ := strings.Cut(string(out), " v=")
	version, _, _ = strings.Cut(version, " ")
	prefix, _, _ := strings.Cut(version, ".")
	major, err := strconv.Atoi(prefix)
	tooNew := k.newest != 0 && major > k.newest
	if err != nil || major < k.oldest || tooNew {
		return "", fmt.Errorf("the installed %s is version %s", program, version)
	}
	return path, nil
}
