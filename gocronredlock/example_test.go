package gocronredlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/redlock-go/redlock/gocronredlock"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A task that calls a recipes.Job needs neither a Locker nor an Elector.
func Example_withoutAdapter() {
	// Setup: in-memory nodes, and a scheduler that triggers its job at once.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	m := q.Manager
	s, _ := gocron.NewScheduler(gocron.WithGlobalJobOptions(gocron.WithStartAt(gocron.WithStartImmediately())))
	defer s.Shutdown()
	s.Start()
	done := make(chan string, 1)
	defer func() { fmt.Println(<-done) }()
	writeReport := func(context.Context) error {
		done <- "wrote the report"
		return nil
	}

	hourly := recipes.Job{Manager: m, Name: "report", Period: time.Hour}
	task := gocron.NewTask(func(ctx context.Context) {
		_, err := hourly.Run(ctx, func(ctx context.Context, _ *redlock.Lock) error {
			// The lock is renewed even if the run hangs, which would stop the job on all machines.
			ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
			defer cancel()
			return writeReport(ctx)
		})
		if err != nil {
			fmt.Println(err) // gocron would discard it
		}
	})
	if _, err := s.NewJob(gocron.CronJob("0 * * * *", false), task); err != nil {
		fmt.Println(err)
	}
	// Output: wrote the report
}

func ExampleLocker() {
	// Setup: in-memory nodes, the work, and a shutdown after its first run.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	m := q.Manager
	shutdown := make(chan struct{})
	writeReport := func(ctx context.Context) {
		fmt.Println("may run:", ctx.Err() == nil)
		close(shutdown)
	}

	locker, err := gocronredlock.NewLocker(m)
	if err != nil {
		fmt.Println(err)
		return
	}
	s, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() {
		if err := s.Shutdown(); err != nil {
			log.Fatal(err) // without closing the manager, which would release the lock if a job still runs
		}
	}()
	onSkip := gocron.AfterLockError(func(_ uuid.UUID, job string, err error) {
		if !errors.Is(err, redlock.ErrTaken) { // which is normal while another instance owns the job
			log.Println(job, "was skipped:", err)
		}
	})

	task := gocron.NewTask(func(ctx context.Context) {
		ctx, cancel := locker.Context(ctx, "report") // canceled if the lock is lost
		defer cancel()
		// The lock is renewed even if the run hangs, which would stop the job on all machines.
		ctx, cancelTimeout := context.WithTimeout(ctx, 30*time.Minute)
		defer cancelTimeout()
		writeReport(ctx)
	})
	_, err = s.NewJob(gocron.DurationJob(time.Hour), task, gocron.WithEventListeners(onSkip),
		gocron.WithName("report"), gocron.WithStartAt(gocron.WithStartImmediately()))
	if err != nil {
		fmt.Println(err)
		return
	}
	s.Start()
	<-shutdown // such as a signal
	// Output: may run: true
}

func ExampleElector() {
	// Setup: in-memory nodes, the work, and a shutdown after its first run.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	m := q.Manager
	shutdown := make(chan struct{})
	writeReport := func(ctx context.Context) {
		fmt.Println("may run:", ctx.Err() == nil)
		close(shutdown)
	}

	elector, err := gocronredlock.NewElector(m, "billing")
	if err != nil {
		fmt.Println(err)
		return
	}
	elector.OnError = func(err error) { log.Println("a trigger was skipped:", err) } // gocron would discard it
	s, err := gocron.NewScheduler(elector.Option())
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() {
		if err := elector.Shutdown(context.Background(), s); err != nil {
			log.Fatal(err) // without closing the manager, which would release the lock if a job still runs
		}
	}()

	task := gocron.NewTask(func(ctx context.Context) {
		ctx, cancel := elector.Context(ctx) // canceled if the lock is lost
		defer cancel()
		// The lock is renewed even if the run hangs, which would stop the job on all machines.
		ctx, cancelTimeout := context.WithTimeout(ctx, 30*time.Minute)
		defer cancelTimeout()
		writeReport(ctx)
	})
	_, err = s.NewJob(gocron.DurationJob(time.Hour), task,
		gocron.WithName("report"), gocron.WithStartAt(gocron.WithStartImmediately()))
	if err != nil {
		fmt.Println(err)
		return
	}
	s.Start()
	<-shutdown // such as a signal
	// Output: may run: true
}
