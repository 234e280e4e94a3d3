// Command gocron has a scheduler with one job. It triggers the job for each line "run" on its standard input, and
// prints "success" or "skip". For any other line, it shuts the scheduler down. It belongs to no module, and is
// compiled in gocronredlock.
//
//	gocron locker|elector NODES
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/redlock-go/redlock/gocronredlock"
	"github.com/redlock-go/redlock/redlock"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	nodes := must(redlock.ParseNodes(os.Args[2]))
	for i := range nodes {
		nodes[i].ConnectTimeout = time.Minute
	}
	m := must(redlock.New(redlock.Config{Nodes: nodes, TTL: time.Hour, NodeTimeout: time.Minute}))
	elector := must(gocronredlock.NewElector(m, "app"))
	adapter := elector.Option()
	if os.Args[1] == "locker" {
		adapter = gocron.WithDistributedLocker(must(gocronredlock.NewLocker(m)))
	}
	s := must(gocron.NewScheduler(adapter, gocron.WithMonitor(printer{})))
	job := must(s.NewJob(gocron.DurationJob(24*time.Hour), gocron.NewTask(func() {}), gocron.WithName("job")))
	s.Start()
	for in := bufio.NewScanner(os.Stdin); in.Scan() && in.Text() == "run"; {
		if err := job.RunNow(); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(elector.Shutdown(ctx, s), m.Close(ctx))
}

// printer is a [gocron.Monitor] that prints the outcome of each trigger.
type printer struct{}

func (printer) IncrementJob(_ uuid.UUID, _ string, _ []string, status gocron.JobStatus) {
	fmt.Println(status)
}

func (printer) RecordJobTiming(time.Time, time.Time, uuid.UUID, string, []string) {}
