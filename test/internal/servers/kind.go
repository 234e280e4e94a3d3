// Package servers starts the Redis and Valkey servers that the integration
// tests, the chaos runs and the benchmarks talk to.
//
// A [Kind] is a server that the library promises to work with. Where Docker
// answers and has an image of the kind, it runs in a container (by
// testcontainers-go, one for all servers of the image, with host networking, so
// that a container and a program look the same to a test, and Sentinel announces
// addresses that a test can dial). Otherwise it runs as a program that is
// installed here, or that scripts/servers.sh has unpacked under .bin/servers. If none
// is available, [Kind.Missing] returns the reason.
//
// Everything a server has lives in a directory of its own, which has the same path
// in a container: configuration, certificates, unix socket, data, log.
package servers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/client"
)

// requireEnv names the variable that forbids the fallbacks. Its only value is
// "docker": then a kind without an image is a failure and not a skip.
const requireEnv = "REDLOCK_TEST_REQUIRE"

// Kind is a server program and its version.
type Kind struct {
	// Name is how tests and their output call it.
	Name string

	images  []string // in order of preference
	program string   // the server's program
	version string   // how the version of an installed program begins
}

// The kinds that every row of the integration tests runs on.
var (
	Redis60 = Kind{
		Name:    "redis-6.0",
		images:  []string{"redlock-test:bullseye", "redis:6.0"},
		program: "redis-server", version: "6.",
	}
	Redis70 = Kind{
		Name:    "redis-7.0",
		images:  []string{"redlock-test:bookworm", "redis:7.0"},
		program: "redis-server", version: "7.",
	}
	Redis80 = Kind{
		Name:    "redis-8.0",
		images:  []string{cmp.Or(os.Getenv("REDLOCK_TEST_IMAGE"), "redis:8"), "redlock-test:trixie"},
		program: "redis-server", version: "8.",
	}
	Valkey81 = Kind{
		Name:    "valkey-8.1",
		images:  []string{"valkey/valkey:8.1", "redlock-test:trixie"},
		program: "valkey-server", version: "8.",
	}
)

// Valkey9 is the first server with several databases in cluster mode. It is not in [All],
// to keep a full run short; tests select it by name.
var Valkey9 = Kind{
	Name:    "valkey-9",
	images:  []string{"valkey/valkey:9", "redlock-test:forky"},
	program: "valkey-server", version: "9.",
}

// Installed is the redis-server of this machine, whatever its version, and never
// a container: benchmarks use it, and tests of the harness itself. If none is
// installed, it is the unpacked Redis 8.0.
var Installed = Kind{Name: "installed", program: "redis-server"}

// All are the kinds that every row runs on.
func All() []Kind { return []Kind{Redis60, Redis70, Redis80, Valkey81} }

// Missing says in one sentence why the kind cannot run here; it is empty where
// it can. With REDLOCK_TEST_REQUIRE=docker a program is no way to run.
func (k Kind) Missing() string {
	_, err := k.find()
	if err != nil {
		return err.Error()
	}
	return ""
}

// String is the kind's name.
func (k Kind) String() string { return k.Name }

// Place says where the kind runs: the image's name or the program's path.
func (k Kind) Place() string {
	where, err := k.find()
	if err != nil {
		return "nowhere"
	}
	return cmp.Or(where.image, where.path)
}

// Required reports whether nothing may be skipped.
func Required() bool { return os.Getenv(requireEnv) != "" }

// place is where a kind runs; one of the two is set.
type place struct {
	image string
	path  string
}

var (
	placesMu sync.Mutex
	places   = map[string]func() (place, error){} // by kind; guarded by placesMu
)

// find looks for the kind once per process: images come and go between runs, not
// within one.
func (k Kind) find() (place, error) {
	placesMu.Lock()
	once := places[k.Name]
	if once == nil {
		once = sync.OnceValues(k.look)
		places[k.Name] = once
	}
	placesMu.Unlock()
	return once()
}

func (k Kind) look() (place, error) {
	image, noImage := k.lookImage()
	if noImage == nil {
		return place{image: image}, nil
	}
	if require := os.Getenv(requireEnv); require != "" && len(k.images) > 0 {
		return place{}, fmt.Errorf("%s does not run: %w, and %s=%s allows nothing else",
			k.Name, noImage, requireEnv, require)
	}
	path, noProgram := k.lookProgram()
	if noProgram != nil {
		return place{}, fmt.Errorf("%s does not run: %w; %w", k.Name, noImage, noProgram)
	}
	return place{path: path}, nil
}

// dockerPatience is how long Docker may take to say what it has.
const dockerPatience = 30 * time.Second

var errNoContainers = errors.New("it is not run in containers")

func (k Kind) lookImage() (string, error) {
	switch {
	case len(k.images) == 0:
		return "", errNoContainers
	case runtime.GOOS != "linux":
		return "", errors.New("containers share the loopback of this machine on Linux only")
	}
	ctx, cancel := context.WithTimeout(context.Background(), dockerPatience)
	defer cancel()
	// Not the client of testcontainers-go: making that one fixes the settings that
	// adapt changes.
	docker, err := client.New(client.FromEnv)
	if err == nil {
		defer func() { _ = docker.Close() }()
		_, err = docker.Ping(ctx, client.PingOptions{})
	}
	if err != nil {
		return "", errors.New("no Docker answers")
	}
	for _, image := range k.images {
		if _, err := docker.ImageInspect(ctx, image); err == nil {
			adapt(image)
			return image, nil
		}
	}
	if ctx.Err() != nil {
		return "", fmt.Errorf("no word from Docker within %v on which images it has", dockerPatience)
	}
	return "", fmt.Errorf("there is no image %s (`make images` gets it)", strings.Join(k.images, " or "))
}

// lookProgram returns the path of the installed program, or else of the unpacked one.
func (k Kind) lookProgram() (string, error) {
	path, err := k.lookInstalled()
	if err == nil {
		return path, nil
	}
	if path, ok := k.lookUnpacked(); ok {
		return path, nil
	}
	return "", fmt.Errorf("%w (on Debian, `make servers` downloads it)", err)
}

// lookUnpacked searches .bin/servers of the checkout that contains the working directory.
func (k Kind) lookUnpacked() (string, bool) {
	name := k.Name
	if name == Installed.Name {
		name = Redis80.Name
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

func (k Kind) lookInstalled() (string, error) {
	path, err := exec.LookPath(k.program)
	if err != nil {
		return "", fmt.Errorf("no %s is installed", k.program)
	}
	out, err := exec.Command(path, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("%s --version: %w", path, err)
	}
	// Redis and Valkey both write "... v=7.0.15 sha=...".
	_, version, _ := strings.Cut(string(out), " v=")
	version, _, _ = strings.Cut(version, " ")
	if !strings.HasPrefix(version, k.version) {
		return "", fmt.Errorf("the installed %s is version %s", k.program, version)
	}
	return path, nil
}
