package redlocktest_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// Do cancels the context of its function when the lock is lost.
func Example() {
	ctx := context.Background()
	q, _ := redlocktest.Start(5) // in a test: redlocktest.New(t, 5)
	defer q.Close()

	err := q.Manager.Do(ctx, "import", func(ctx context.Context, lock *redlock.Lock) error {
		fmt.Println("importing")
		q.Advance(lock.TTL())   // the keys expire
		_ = lock.Extend(ctx, 0) // detects the loss, as the next renewal would
		<-ctx.Done()
		fmt.Println("stopped:", context.Cause(ctx))
		return ctx.Err()
	}, redlock.WithTTL(time.Minute))
	fmt.Println("lock lost:", errors.Is(err, redlock.ErrLost))
	// Output:
	// importing
	// stopped: redlock: lost
	// lock lost: true
}

func ExampleStart() {
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()

	lock, err := q.Manager.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(lock.Valid())
	// Output: true
}

func ExampleQuorum_Nodes() {
	ctx := context.Background()
	q, _ := redlocktest.Start(3)
	defer q.Close()

	// Simulate a second process with a different configuration.
	other, err := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second, KeyPrefix: "lock:"})
	if err != nil {
		log.Fatal(err)
	}
	defer other.Close(ctx)
	if _, err := other.TryLock(ctx, "report"); err != nil {
		log.Fatal(err)
	}
	_, err = q.Manager.TryLock(ctx, "lock:report")
	fmt.Println(errors.Is(err, redlock.ErrTaken))
	// Output: true
}

func ExampleQuorum_StopNode() {
	ctx := context.Background()
	q, _ := redlocktest.Start(3)
	defer q.Close()

	lock, err := q.Manager.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	q.StopNode(0)
	fmt.Println("without one node of three:", lock.Extend(ctx, 0))
	q.StopNode(1)
	fmt.Println("without two:", errors.Is(lock.Extend(ctx, 0), redlock.ErrNoQuorum))
	fmt.Println("valid until it expires:", lock.Valid())
	// Output:
	// without one node of three: <nil>
	// without two: true
	// valid until it expires: true
}

func ExampleQuorum_StartNode() {
	ctx := context.Background()
	q, _ := redlocktest.Start(1)
	defer q.Close()

	first, err := q.Manager.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	q.StopNode(0)
	q.StartNode(0) // the node restarts without its data

	other, err := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	defer other.Close(ctx)
	second, err := other.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("both locks are valid:", first.Valid() && second.Valid())
	// Output: both locks are valid: true
}

func ExampleQuorum_PauseNode() {
	ctx := context.Background()
	q, _ := redlocktest.Start(5)
	defer q.Close()

	lock, err := q.Manager.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	q.PauseNode(0)
	q.PauseNode(1)
	fmt.Println(lock.Extend(ctx, 0)) // three of five nodes are a quorum
	// Output: <nil>
}

func ExampleQuorum_ResumeNode() {
	ctx := context.Background()
	q, _ := redlocktest.Start(1)
	defer q.Close()

	lock, err := q.Manager.TryLock(ctx, "report", redlock.WithTTL(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	q.PauseNode(0)
	time.AfterFunc(10*time.Millisecond, func() {
		fmt.Println("resuming")
		q.ResumeNode(0)
	})
	fmt.Println("extended:", lock.Extend(ctx, 0)) // blocks until the node replies
	// Output:
	// resuming
	// extended: <nil>
}

func ExampleQuorum_Advance() {
	ctx := context.Background()
	q, _ := redlocktest.Start(3)
	defer q.Close()

	lock, err := q.Manager.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	q.Advance(lock.TTL()) // the keys expire
	fmt.Println("still valid locally:", lock.Valid())
	fmt.Println("Extend detects the loss:", errors.Is(lock.Extend(ctx, 0), redlock.ErrLost))
	// Output:
	// still valid locally: true
	// Extend detects the loss: true
}

func ExampleQuorum_Close() {
	ctx := context.Background()
	q, _ := redlocktest.Start(3)
	lock, err := q.Manager.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}
	q.Close()
	fmt.Println(lock.Err())
	// Output: redlock: released
}
