package redlock_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

func ExampleManager_List() {
	// Setup: three in-memory nodes and locks held by another process.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	other, _ := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second, Owner: "worker-7"})
	defer other.Close(ctx)
	for _, resource := range []string{"job:2", "job:1", "report"} {
		if _, err := other.TryLock(ctx, resource, redlock.WithTTL(time.Minute)); err != nil {
			log.Fatal(err)
		}
	}

	listing, err := m.List(ctx, "job:")
	if err != nil {
		fmt.Println("list failed:", err)
	}
	for _, lock := range listing.Locks {
		if lock.Locked { // else it has only waiters, or keys on a minority
			fmt.Println(lock.Resource, "is held by", lock.Owner, "for", lock.Remaining.Round(time.Minute))
		}
	}
	for _, failure := range listing.Failed {
		fmt.Println(failure)
	}
	// Output:
	// job:1 is held by worker-7 for 1m0s
	// job:2 is held by worker-7 for 1m0s
}

func ExampleManager_ListAll() {
	// Setup: three in-memory nodes and a lock that was acquired with WithToken.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	other, _ := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second})
	defer other.Close(ctx)
	if _, err := other.TryLock(ctx, "import", redlock.WithTTL(time.Minute), redlock.WithToken("import-42")); err != nil {
		log.Fatal(err)
	}

	listing, err := m.ListAll(ctx, "")
	if err != nil {
		fmt.Println("list failed:", err)
	}
	for _, lock := range listing.Locks {
		fmt.Println(lock.Resource, "may be a lock")
	}
	// Output: import may be a lock
}

func ExampleManager_ForEachMaster() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	err := m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error {
		return client.Ping(ctx).Err()
	})
	fmt.Println("failures:", err)
	// Output: failures: <nil>
}
