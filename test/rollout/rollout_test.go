// Package rollout_test has an old and a new version of the library share nodes.
package rollout_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/test/servers"
)

const oldVersion = "216a9f72d391239c8e454deb288d229d8c710693"

func TestProcessesOfAnOldAndOfTodaysVersionShareLocks(t *testing.T) {
	old, today := build(t, oldTree(t)), build(t, "../..")
	three := servers.StartN(t, servers.Redis80, 3, servers.Options{})
	nodes := fmt.Sprintln(three[0].URI(), three[1].URI(), three[2].URI())
	for first, programs := range map[string][2]string{"old": {old, today}, "today's": {today, old}} {
		for _, flags := range [][]string{{}, {"-given"}, {"-forever"}, {"-given", "-forever"}} {
			t.Run(fmt.Sprint(first, " first ", flags), func(t *testing.T) {
				args := append(flags, t.Name(), nodes)
				share(t, start(t, programs[0], args), start(t, programs[1], args))
			})
		}
	}
}

func TestAnOldVersionWaitsForALockWithAFenceAndNeverDeletesIt(t *testing.T) {
	three := servers.StartN(t, servers.Redis80, 3, servers.Options{})
	nodes := fmt.Sprintln(three[0].URI(), three[1].URI(), three[2].URI())
	holder := start(t, build(t, "../.."), []string{"-fenced", "a", nodes})
	old := start(t, build(t, oldTree(t)), []string{"a", nodes})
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
	token := first.ask("try")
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

// oldTree is a directory with the files of the old version.
func oldTree(t *testing.T) string {
	if out, err := exec.CommandContext(t.Context(), "git", "cat-file", "-t", oldVersion).CombinedOutput(); err != nil {
		servers.SkipFor(t, fmt.Sprintf("git cannot give the old version, as in a shallow clone: %v, %s", err, out))
	}
	dir := t.TempDir()
	run(t, "sh", "-c", `git -C ../.. archive "$0" | tar -x -C "$1"`, oldVersion, dir)
	return dir
}

// build compiles the program. With -trimpath it would compile all that it imports anew.
func build(t *testing.T, library string) string {
	source, _ := filepath.Abs("process/main.go")
	program := filepath.Join(t.TempDir(), "process")
	run(t, "go", "-C", library, "build", "-o", program, source)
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
