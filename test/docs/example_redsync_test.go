package docs_test

import (
	"context"
	"log"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

// TestMigration_Programs sets these for the examples.
var (
	addr        string
	writeReport func(context.Context)
)

func Example_redsyncBefore() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()

	rs := redsync.New(goredis.NewPool(client))

	mutex := rs.NewMutex("report", redsync.WithExpiry(30*time.Second))
	if err := mutex.LockContext(ctx); err != nil {
		log.Println("acquire failed:", err)
		return
	}
	defer func() {
		if ok, err := mutex.UnlockContext(ctx); !ok {
			log.Println("release failed:", err)
		}
	}()
	writeReport(ctx)
}

func Example_redsyncAfter() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()

	m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}})
	if err != nil {
		log.Println("invalid configuration:", err)
		return
	}
	defer m.Close(ctx) // releases held locks and leaves the client open

	lock, err := m.Lock(ctx, "report", redlock.WithTTL(30*time.Second),
		redlock.WithWait(8*time.Second)) // covers redsync's 32 attempts
	if err != nil {
		log.Println("acquire failed:", err)
		return
	}
	defer func() {
		if err := lock.Unlock(ctx); err != nil {
			log.Println("release failed:", err)
		}
	}()
	writeReport(lock.Context(ctx)) // canceled if the lock expires
}
