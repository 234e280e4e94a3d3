package docs_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

// TestAioredlock_Program runs this example on real servers.
func Example_aioredlockAfter() {
	ctx := context.Background()
	nodes, err := redlock.ParseNodes([]any{
		[]any{"10.0.0.1", 6379},
		map[string]any{"host": "10.0.0.2", "port": 6379, "db": 1},
		"redis://10.0.0.3:6379/0?encoding=utf-8",
	})
	if err != nil {
		log.Fatal(err)
	}
	m, err := redlock.New(redlock.Config{Nodes: nodes})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)

	lock, err := m.Lock(ctx, "report", redlock.WithTTL(10*time.Second),
		redlock.WithWait(900*time.Millisecond)) // covers aioredlock's 3 attempts
	if err != nil {
		log.Fatal(err)
	}
	defer func() {
		if err := m.Unlock(ctx, lock); err != nil {
			log.Println(err)
		}
	}()
	if err := m.Extend(ctx, lock, 0); err != nil { // 0 means the lock's own TTL
		log.Println(err)
		return
	}
	locked, err := m.IsLocked(ctx, "report")
	if err != nil {
		log.Println(err)
		return
	}
	fmt.Println("locked:", locked, "valid:", lock.Valid())
}
