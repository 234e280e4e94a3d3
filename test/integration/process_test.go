package integration

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// processEnv holds a processSpec as JSON. If it is set, the test binary runs no tests, but
// executes commands on one resource, so that a test can pause or kill the holder of a lock.
const processEnv = "REDLOCK_TEST_PROCESS"

type processSpec struct {
	Addrs       []string
	Resource    string
	Owner       string
	NodeTimeout time.Duration // zero for the default
	TTL         time.Duration // zero for the default
}

// A processResult is what the process prints after each command.
type processResult struct {
	Error string
	Token string // of its latest lock
	Valid bool   // whether that lock was valid before the command
}

func (r processResult) err() error {
	if r.Error == "" {
		return nil
	}
	return errors.New(r.Error)
}

// runProcess executes the commands on standard input. It releases nothing when they end.
func runProcess(text string) error {
	var spec processSpec
	if err := json.Unmarshal([]byte(text), &spec); err != nil {
		return err
	}
	nodes, err := redlock.ParseNodes(spec.Addrs)
	if err != nil {
		return err
	}
	m, err := redlock.New(redlock.Config{Nodes: nodes, Owner: spec.Owner, NodeTimeout: spec.NodeTimeout, TTL: spec.TTL})
	if err != nil {
		return err
	}
	c := child{manager: m, resource: spec.Resource}
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		result := processResult{Valid: c.lock != nil && c.lock.Valid()}
		if err := c.execute(commands.Text()); err != nil {
			result.Error = err.Error()
		}
		if c.lock != nil {
			result.Token = c.lock.Token()
		}
		if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
			return err
		}
	}
	return nil
}

// A child is the state of the process.
type child struct {
	manager  *redlock.Manager
	resource string
	lock     *redlock.Lock
	election *recipes.Election
}

func (c *child) execute(line string) (err error) {
	ctx := context.Background()
	switch command, argument, _ := strings.Cut(line, " "); command {
	case "trylock":
		c.lock, err = c.manager.TryLock(ctx, c.resource)
	case "cycle":
		err = cycle(ctx, c.manager, argument)
	case "extend":
		err = c.lock.Extend(ctx, 0)
	case "unlock":
		err = c.lock.Unlock(ctx)
	case "do":
		err = c.do(ctx)
	case "loop":
		for {
			_ = c.do(ctx) // the test checks for progress
		}
	case "campaign":
		c.election = recipes.NewElection(c.manager, argument)
		go c.election.Run(ctx, func(ctx context.Context, _ *redlock.Lock) error {
			<-ctx.Done()
			return nil
		})
	case "resign":
		c.election.Resign()
	case "leads":
		if !c.election.IsLeader() {
			err = errors.New("not the leader")
		}
	case "fatal":
		job := recipes.Job{Manager: c.manager, Name: c.resource, Period: 24 * time.Hour, AtLeastOnce: argument == "true"}
		_, err = job.RunKey(ctx, "today", func(context.Context, *redlock.Lock) error {
			log.New(io.Discard, "", 0).Fatal("a setting is missing")
			return nil
		})
	case "maxfiles":
		err = limitFiles(argument)
	default:
		err = fmt.Errorf("unknown command %q", line)
	}
	return err
}

func (c *child) do(ctx context.Context) error {
	result := errors.New("the function of Do was not called")
	err := c.manager.Do(ctx, c.resource, func(context.Context, *redlock.Lock) error {
		result = nil
		time.Sleep(20 * time.Millisecond)
		return nil
	})
	return cmp.Or(err, result)
}

func limitFiles(number string) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	if _, err := fmt.Sscan(number, &limit.Cur); err != nil {
		return err
	}
	return syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
}

// A process is the test's handle on a child.
type process struct {
	*exec.Cmd
	commands io.Writer
	results  *json.Decoder
}

// startProcess starts a child for the nodes of q, and returns when it has used each of them.
// It is killed with the test.
func (q *quorum) startProcess(t *testing.T, spec processSpec) *process {
	t.Helper()
	for _, node := range q.proxies {
		spec.Addrs = append(spec.Addrs, node.Addr)
	}
	p := startChild(t, spec)
	require.Eventually(t, func() error {
		err := p.do(t, "do").err()
		for i, node := range q.proxies {
			if err == nil && node.Count("SET") == 0 {
				err = fmt.Errorf("node %d has received no acquire", i)
			}
		}
		return err
	})
	q.wantFree(t, spec.Resource)
	return p
}

// startChild starts a child, which is killed with the test.
func startChild(t *testing.T, spec processSpec) *process {
	t.Helper()
	text, err := json.Marshal(spec)
	require.NoError(t, err)
	program, err := os.Executable()
	require.NoError(t, err)
	p := &process{Cmd: exec.Command(program)}
	p.Env = append(os.Environ(), processEnv+"="+string(text))
	p.Stderr = os.Stderr
	p.commands, err = p.StdinPipe()
	require.NoError(t, err)
	out, err := p.StdoutPipe()
	require.NoError(t, err)
	p.results = json.NewDecoder(out)
	require.NoError(t, p.Start())
	t.Cleanup(func() {
		_ = p.Process.Kill()
		_ = p.Wait()
	})
	return p
}

// send sends a command and does not wait for its result.
func (p *process) send(t *testing.T, command string) {
	t.Helper()
	_, err := fmt.Fprintln(p.commands, command)
	require.NoError(t, err)
}

// receive returns the next result.
func (p *process) receive(t *testing.T) (result processResult) {
	t.Helper()
	require.NoError(t, callWithDeadline(t, func() error { return p.results.Decode(&result) }))
	return result
}

// do sends a command and returns its result.
func (p *process) do(t *testing.T, command string) processResult {
	t.Helper()
	p.send(t, command)
	return p.receive(t)
}

// pause sends SIGSTOP, and returns when the process has stopped.
func (p *process) pause(t *testing.T) {
	t.Helper()
	require.NoError(t, p.Process.Signal(syscall.SIGSTOP))
	var status syscall.WaitStatus
	_, err := syscall.Wait4(p.Process.Pid, &status, syscall.WUNTRACED, nil)
	if err != nil || status.Exited() || status.Signaled() {
		t.Fatalf("Wait4 = %v, %v; want a stopped process", status, err)
	}
}

func (p *process) resume(t *testing.T) {
	t.Helper()
	require.NoError(t, p.Process.Signal(syscall.SIGCONT))
}
