package integration

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// processEnv, where set, makes this program another process that takes locks on
// these nodes. It can be stopped, killed or run out of files, and nothing else
// with it.
const processEnv = "REDLOCK_TEST_NODES"

// answer is what such a process says of each order, on a line of its own.
type answer struct {
	Error string // of the call; empty: none
	Token string // of the lock that it has just taken
	Valid bool   // whether it takes its lock for valid
}

// beProcess follows the orders on its standard input. What it holds at the end
// is left as it is.
func beProcess(nodes string) error {
	parsed, err := redlock.ParseNodes(nodes)
	if err != nil {
		return err
	}
	m, err := redlock.New(redlock.Config{Nodes: parsed, NodeTimeout: patience})
	if err != nil {
		return err
	}
	ctx := context.Background()
	var lock *redlock.Lock
	for orders := bufio.NewScanner(os.Stdin); orders.Scan(); {
		var a answer
		switch order, argument, _ := strings.Cut(orders.Text(), " "); order {
		case "connect":
			err = m.Ping(ctx)
		case "take":
			ttl, resource, _ := strings.Cut(argument, " ")
			d, _ := time.ParseDuration(ttl)
			if lock, err = m.TryLock(ctx, resource, redlock.WithTTL(d)); err == nil {
				a.Token = lock.Token()
			}
		case "extend":
			a.Valid = lock.Valid() // before the call: a process that was stopped must know by itself
			err = lock.Extend(ctx, 0)
		case "unlock":
			err = lock.Unlock(ctx)
		case "files":
			var limit syscall.Rlimit
			if err = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err == nil {
				_, err = fmt.Sscan(argument, &limit.Cur)
			}
			err = errors.Join(err, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
		}
		if err != nil {
			a.Error = err.Error()
		}
		if err := json.NewEncoder(os.Stdout).Encode(a); err != nil {
			return err
		}
	}
	return nil
}

// process is one as the test has it.
type process struct {
	*exec.Cmd
	write   func(order string) error
	answers *json.Decoder
}

// start starts one with the nodes of q. It ends with the test.
func (q *quorum) start(t *testing.T) *process {
	t.Helper()
	return startProcess(t, processEnv+"="+fmt.Sprintf("%s %s %s", q.nodes[0], q.nodes[1], q.nodes[2]))
}

// startProcess runs the test binary with an additional environment variable until the test ends.
func startProcess(t *testing.T, variable string) *process {
	t.Helper()
	program, err := os.Executable()
	must(t, err)
	p := &process{Cmd: exec.Command(program)}
	p.Env = append(os.Environ(), variable)
	p.Stderr = os.Stderr
	in, err := p.StdinPipe()
	must(t, err)
	out, err := p.StdoutPipe()
	must(t, err)
	must(t, p.Start())
	t.Cleanup(func() {
		_ = p.Process.Kill()
		_ = p.Wait()
	})
	p.write = func(order string) error { _, err := fmt.Fprintln(in, order); return err }
	p.answers = json.NewDecoder(out)
	return p
}

// tell gives an order and does not wait for what becomes of it.
func (p *process) tell(t *testing.T, order string, arguments ...any) {
	t.Helper()
	must(t, p.write(strings.TrimSpace(order+" "+fmt.Sprintln(arguments...))))
}

// hear returns what became of the first order of which that was not heard yet.
func (p *process) hear(t *testing.T) (a answer) {
	t.Helper()
	must(t, p.answers.Decode(&a))
	return a
}

// do tells and hears.
func (p *process) do(t *testing.T, order string, arguments ...any) answer {
	t.Helper()
	p.tell(t, order, arguments...)
	return p.hear(t)
}

// pause stops the process and returns when it has stopped.
func (p *process) pause(t *testing.T) {
	t.Helper()
	must(t, p.Process.Signal(syscall.SIGSTOP))
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(p.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Fatalf("it is not stopped: %v, %v", status, err)
	}
}

func (p *process) goOn(t *testing.T) {
	t.Helper()
	must(t, p.Process.Signal(syscall.SIGCONT))
}

// A client that is stopped, as by a debugger or by a machine that sleeps, knows
// of its time only when it goes on.
func TestAClientThatWasPausedPastTheTTLKnowsThatItsLockIsOver(t *testing.T) {
	shows(t, "H10", "client paused past the TTL")
	q := shared(t, 3)
	p, m, resource := q.start(t), q.manager(t, redlock.Config{}), q.resource(t)
	if a := p.do(t, "take", 2*time.Second, resource); a.Error != "" {
		t.Fatal(a.Error)
	}
	p.pause(t)
	next, err := m.Lock(t.Context(), resource)
	must(t, err)
	p.tell(t, "extend")
	p.goOn(t)
	if a := p.hear(t); a.Valid || !strings.Contains(a.Error, "expired") {
		t.Errorf("after the pause it says %+v", a)
	}
	if a := p.do(t, "unlock"); !strings.Contains(a.Error, "expired") {
		t.Errorf("unlocking: %+v", a)
	}
	wantHeld(t, next)
	must(t, next.Unlock(t.Context()))
}

// The grants were in time and their reading was not: nothing but the client's
// own clock tells.
func TestAClientThatWasPausedWhileItTookALockHasNotTakenIt(t *testing.T) {
	shows(t, "H1", "client paused past the TTL")
	q := shared(t, 3)
	p, m, resource := q.start(t), q.manager(t, redlock.Config{}), q.resource(t)
	if a := p.do(t, "connect"); a.Error != "" {
		t.Fatal(a.Error)
	}
	granted := q.hold(proxy.ToClient, "SET", 0, 1, 2)
	p.tell(t, "take", short, resource)
	await(t, granted)
	p.pause(t)
	q.mend(t)
	next, err := m.Lock(t.Context(), resource)
	must(t, err)
	p.goOn(t)
	if a := p.hear(t); !strings.Contains(a.Error, "no quorum") {
		t.Errorf("after the pause it says %+v", a)
	}
	wantHeld(t, next)
	must(t, next.Unlock(t.Context()))
	q.wantFree(t, resource)
}

func TestALockOfAProcessThatWasKilledIsResumed(t *testing.T) {
	shows(t, "H13", "Resume")
	q := shared(t, 3)
	p, m, resource := q.start(t), q.manager(t, redlock.Config{}), q.resource(t)
	before := p.do(t, "take", time.Minute, resource)
	q.wantEverywhere(t, resource, before.Token)
	must(t, p.Process.Kill())
	_, err := m.TryLock(t.Context(), resource)
	wantErr(t, err, redlock.ErrTaken)
	lock, err := m.Resume(t.Context(), resource, before.Token, redlock.WithTTL(time.Hour))
	must(t, err)
	must(t, lock.Extend(t.Context(), 0))
	if lock.TTL() != time.Hour || lock.Remaining() < 50*time.Minute {
		t.Errorf("its TTL is %v, and %v remain", lock.TTL(), lock.Remaining())
	}
	must(t, lock.Unlock(t.Context()))
	q.wantFree(t, resource)
}

// A client without free file descriptors can open no connection. Those that it
// has go on.
func TestAClientWithoutFileDescriptorsSaysWhatIsMissingAndGoesOnWhenItCan(t *testing.T) {
	shows(t, "fd exhaustion")
	q := own(t, 3, servers.Options{})
	p, resource := q.start(t), q.resource(t)
	q.wantEverywhere(t, resource, p.do(t, "take", time.Minute, resource).Token)
	p.do(t, "files", 3)
	if a := p.do(t, "extend"); a.Error != "" {
		t.Errorf("on its connections: %s", a.Error)
	}
	for _, proxy := range q.proxies {
		proxy.Reset()
	}
	eventually(t, func() error {
		if a := p.do(t, "extend"); !a.Valid || strings.Count(a.Error, "too many open files") < 2 {
			return fmt.Errorf("without connections it says %+v", a)
		}
		return nil
	})
	p.do(t, "files", 256)
	eventually(t, func() error {
		if a := p.do(t, "extend"); a.Error != "" {
			return errors.New(a.Error)
		}
		return nil
	})
	p.do(t, "unlock")
	q.wantFree(t, resource)
}
