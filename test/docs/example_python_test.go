package docs_test

import (
	"context"
	"log"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

// TestMigration_Programs runs this example on a real server.
func Example_pythonAfter() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()

	m, err := redlock.New(redlock.Config{
		Nodes:     []redlock.Node{redlock.Client(client)},
		KeyPrefix: "", // "lock:" for python-redis-lock, "redisson:" for aioredlock-py
	})
	if err != nil {
		log.Println("invalid configuration:", err)
		return
	}
	defer m.Close(ctx)

	err = m.Do(ctx, "report", func(ctx context.Context, _ *redlock.Lock) error {
		writeReport(ctx) // must stop when ctx is canceled, because the lock may be lost
		return nil
	})
	if err != nil {
		log.Println("report failed:", err)
	}
}
