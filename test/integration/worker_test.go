package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// workerEnv holds a workerSpec as JSON. If it is set, the test binary runs no tests, but triggers a
// job by ticker and consumes messages, until it gets SIGTERM.
const workerEnv = "REDLOCK_TEST_WORKER"

type workerSpec struct {
	ID          int
	Broker      string // the address of the test's RPC server
	Server      string // the address of the only node
	ByClient    bool
	AtLeastOnce bool
}

// A Task is one identity of a job: a message, or a period of the scheduled job.
type Task struct {
	Name      string
	Message   string // its ID, or "" for a period
	Scheduled int64  // the Unix time of a period
}

// A Report is the argument of each call to the broker.
type Report struct {
	Worker int
	Task   Task
	Failed bool // the run or the trigger has returned an error
}

// A Plan tells a run what to do.
type Plan int

const (
	planSucceed Plan = iota
	planFail
	planBlock // until its context is canceled
)

const consumersPerWorker = 4

// A worker is the state of the process.
type worker struct {
	workerSpec
	manager *redlock.Manager
	broker  *rpc.Client
}

func runWorker(spec string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var w worker
	if err := json.Unmarshal([]byte(spec), &w.workerSpec); err != nil {
		return err
	}
	nodes, err := redlock.ParseNodes("redis://" + w.Server)
	if err != nil {
		return err
	}
	if w.ByClient {
		redis.SetLogger(discardLog{})
		client := redis.NewClient(&redis.Options{Addr: w.Server})
		defer client.Close()
		nodes = []redlock.Node{redlock.Client(client)}
	}
	if w.manager, err = redlock.New(redlock.Config{Nodes: nodes}); err != nil {
		return err
	}
	if w.broker, err = rpc.Dial("tcp", w.Broker); err != nil {
		return err
	}
	var loops sync.WaitGroup
	loops.Go(func() { w.tick(ctx) })
	for range consumersPerWorker {
		loops.Go(func() { w.consume(ctx) })
	}
	loops.Wait()
	closing, cancel := context.WithTimeout(context.Background(), require.Deadline)
	defer cancel()
	return w.manager.Close(closing)
}

// tick triggers the scheduled job. The test decides when the next period begins, so that none ends too early.
func (w *worker) tick(ctx context.Context) {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for ; ctx.Err() == nil; <-ticker.C {
		var task Task
		w.call("Period", Report{}, &task)
		if task.Name == "" {
			continue
		}
		job := recipes.Job{Manager: w.manager, Name: task.Name, Period: time.Hour, AtLeastOnce: w.AtLeastOnce}
		_, err := job.RunAt(ctx, time.Unix(task.Scheduled, 0), w.work(task))
		w.call("Returned", Report{Task: task, Failed: err != nil}, nil)
	}
}

func (w *worker) consume(ctx context.Context) {
	for ctx.Err() == nil {
		var task Task
		w.call("Receive", Report{}, &task)
		if task.Name == "" {
			continue
		}
		job := recipes.Job{Manager: w.manager, Name: task.Name, AtLeastOnce: w.AtLeastOnce}
		_, err := job.RunKey(ctx, task.Message, w.work(task))
		w.call("Returned", Report{Task: task, Failed: err != nil}, nil)
	}
}

// work returns the function of a task. The broker has recorded its start and its end before it returns.
func (w *worker) work(task Task) func(context.Context, *redlock.Lock) error {
	return func(ctx context.Context, _ *redlock.Lock) (err error) {
		var plan Plan
		w.call("Start", Report{Task: task}, &plan)
		switch plan {
		case planSucceed:
			time.Sleep(10 * time.Millisecond) // so that other triggers find the run in progress
			err = ctx.Err()
		case planFail:
			err = errors.New("the run has failed")
		case planBlock:
			<-ctx.Done()
			err = ctx.Err()
		}
		w.call("End", Report{Task: task, Failed: err != nil}, nil)
		return err
	}
}

// call calls a method of the broker. The process exits if the test has gone.
func (w *worker) call(method string, report Report, reply any) {
	report.Worker = w.ID
	if err := w.broker.Call("broker."+method, report, reply); err != nil {
		fmt.Fprintln(os.Stderr, "worker:", method, err)
		os.Exit(1)
	}
}
