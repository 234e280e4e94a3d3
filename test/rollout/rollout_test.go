// Package rollout_test has an old and a new version of the library share nodes.
package rollout_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/internal/servers"
)

// The versions under test.
const (
	beforeFences = "216a9f72d391239c8e454deb288d229d8c710693"
	withFences   = "1855f2108bbfd63449b1161357c352ebbf538dc9" // and with the restart guard
	withRecipes  = "1fa0f1c989df9c3feebbcf7a6b132b756de16d99" // and with clusters
	current      = "current"                                  // the working tree
)

var buildDir string // holds one program per version

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "redlock-rollout")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	buildDir = dir
	m.Run()
}

// bothWays runs a test with the programs of an old and the current version, in both orders.
func bothWays(t *testing.T, version string, test func(t *testing.T, first, second string)) {
	old, now := build(t, version), build(t, current)
	t.Run(version[:7]+" first", func(t *testing.T) { test(t, old, now) })
	t.Run(version[:7]+" second", func(t *testing.T) { test(t, now, old) })
}

func startNodes(t *testing.T) (three []*servers.Server, uris string) {
	three = servers.StartN(t, servers.Redis80, 3, servers.Options{})
	return three, fmt.Sprintln(three[0].URI(), three[1].URI(), three[2].URI())
}

// Old and current processes exclude and wake each other, and resume each other's locks.
func TestShareLocks(t *testing.T) {
	_, nodes := startNodes(t)
	common := []string{"", "-given", "-forever", "-given -forever"}
	for version, variants := range map[string][]string{
		beforeFences: common,
		withFences:   append([]string{"-fenced", "-fenced -given"}, common...),
		withRecipes:  append([]string{"-fenced", "-fenced -given"}, common...),
	} {
		bothWays(t, version, func(t *testing.T, first, second string) {
			for _, flags := range variants {
				t.Run(flags, func(t *testing.T) {
					args := append(strings.Fields(flags), t.Name(), nodes)
					share(t, start(t, first, args), start(t, second, args))
				})
			}
		})
	}
}

// Old and current processes that all loop on one lock each get turns.
func TestNobodyStarves(t *testing.T) {
	_, nodes := startNodes(t)
	for _, version := range []string{beforeFences, withFences, withRecipes} {
		t.Run(version[:7], func(t *testing.T) {
			args := []string{"-defaults", t.Name(), nodes}
			var all []*process
			for _, program := range slices.Repeat([]string{build(t, current), build(t, version)}, 3) {
				all = append(all, start(t, program, args))
			}
			for _, p := range all {
				fmt.Fprintln(p.in, "loop")
			}
			for i, p := range all {
				if got := p.hear(); got != "served" {
					t.Errorf("process %d says %q", i, got)
				}
			}
		})
	}
}

// Clients with a hook that prefixes keys lock the same key in both versions. The version
// withFences is left out because it bypasses hooks.
func TestPrefixHook(t *testing.T) {
	bothWays(t, beforeFences, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		args := []string{"-hook=app:", "job", nodes}
		holder, other := start(t, first, args), start(t, second, args)
		token := holder.acquire(t)
		awaitKey(t, three, "app:job", 1)
		other.want(t, "try", "taken by "+token)
		holder.want(t, "extend", token)
		holder.want(t, "unlock", token)
		awaitKey(t, three, "app:job", 0)
	})
}

func TestAnOldVersionWaitsForALockWithAFenceAndNeverDeletesIt(t *testing.T) {
	_, nodes := startNodes(t)
	holder := start(t, build(t, current), []string{"-fenced", "a", nodes})
	old := start(t, build(t, beforeFences), []string{"a", nodes})
	token := holder.ask("try")
	old.want(t, "try", "taken by "+token)
	if answer := old.ask("resume " + token); !strings.Contains(answer, "not held") {
		t.Errorf("the old version resumes it: %s", answer)
	}
	old.want(t, "wait", "waiting")
	holder.want(t, "extend", token)
	holder.want(t, "unlock", token)
	if old.hear() == "" {
		t.Error("the release has not woken the old version")
	}
	holder.want(t, "try", "taken by "+old.ask("extend"))
}

// share has a lock go to the second process, and back when that is killed.
func share(t *testing.T, first, second *process) {
	extended := func(token string) string {
		if strings.Contains(t.Name(), "-forever") {
			return "no expiry"
		}
		return token
	}
	token := first.acquire(t)
	second.want(t, "try", "taken by "+token)
	second.want(t, "wait", "waiting")
	first.want(t, "extend", extended(token))
	first.want(t, "unlock", token)
	if token = second.hear(); token == "" {
		t.Fatal("the release has not woken the waiter")
	}
	second.kill()
	first.want(t, "resume "+token, token)
	first.want(t, "extend", extended(token))
	first.want(t, "unlock", token)
}

// awaitKey waits until EXISTS returns want on every server.
func awaitKey(t *testing.T, all []*servers.Server, key string, want int64) {
	t.Helper()
	for _, s := range all {
		eventually(t, fmt.Sprintf("EXISTS %s = %d", key, want), func() bool {
			got, err := s.Client.Exists(t.Context(), key).Result()
			return err == nil && got == want
		})
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !done(); <-time.After(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for", what)
		}
	}
}

// checkout returns a directory with the files of a version.
func checkout(t *testing.T, version string) string {
	if version == current {
		return "../.."
	}
	if out, err := exec.CommandContext(t.Context(), "git", "cat-file", "-t", version).CombinedOutput(); err != nil {
		servers.SkipFor(t, fmt.Sprintf("git cannot give the old version, as in a shallow clone: %v, %s", err, out))
	}
	dir := t.TempDir()
	run(t, "sh", "-c", `git -C ../.. archive "$0" | tar -x -C "$1"`, version, dir)
	return dir
}

// build compiles the program, once per version. With -trimpath it would recompile all imports.
func build(t *testing.T, version string) string {
	source, _ := filepath.Abs("process/main.go")
	program := filepath.Join(buildDir, version)
	if _, err := os.Stat(program); err != nil {
		run(t, "go", "-C", checkout(t, version), "build", "-o", program, source)
	}
	return program
}

func run(t *testing.T, name string, args ...string) {
	if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
}

// process is a running program. It says nothing more once it has ended.
type process struct {
	in   io.Writer
	out  *bufio.Scanner
	kill func()
}

// start starts a program that is killed with the test, or when it hangs.
func start(t *testing.T, program string, args []string) *process {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = t.Output()
	in, noIn := cmd.StdinPipe()
	out, noOut := cmd.StdoutPipe()
	if err := errors.Join(noIn, noOut, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	kill := func() {
		cancel()
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	return &process{in: in, out: bufio.NewScanner(out), kill: kill}
}

func (p *process) ask(order string) string {
	fmt.Fprintln(p.in, order)
	return p.hear()
}

func (p *process) hear() string {
	p.out.Scan()
	return p.out.Text()
}

func (p *process) want(t *testing.T, order, answer string) {
	t.Helper()
	if got := p.ask(order); got != answer {
		t.Fatalf("%s: it says %q, want %q", order, got, answer)
	}
}

// acquire acquires the lock and returns its token.
func (p *process) acquire(t *testing.T) string {
	t.Helper()
	answer := p.ask("try")
	if !isToken(answer) {
		t.Fatalf("try = %q, want a token", answer)
	}
	return answer
}

// isToken distinguishes a token from an error message, which contains spaces.
func isToken(answer string) bool { return answer != "" && !strings.Contains(answer, " ") }
