package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"sync"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

func ExampleLock_Context_inTime() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	within := lock.Context(ctx) // canceled when the lock is no longer held
	if lock.Remaining() < 5*time.Second {
		if err := lock.Extend(within, 0); err != nil { // 0 means the lock's own TTL
			log.Fatal(err)
		}
	}
	fmt.Println("there is time for the transfer:", within.Err() == nil)
	// Output: there is time for the transfer: true
}

func ExampleWithFence() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	var highest uint64 // the resource stores this, and compares it atomically with each write
	write := func(fence uint64) {
		if fence < highest {
			fmt.Println("rejected: another holder has written since")
			return
		}
		highest = fence
		fmt.Println("written")
	}

	first, err := m.Lock(ctx, "report", redlock.WithFence())
	if err != nil {
		log.Fatal(err)
	}
	_ = first.Unlock(ctx) // or it expires while its holder is paused
	second, err := m.Lock(ctx, "report", redlock.WithFence())
	if err != nil {
		log.Fatal(err)
	}
	defer second.Unlock(ctx)
	write(second.Fence())
	write(first.Fence())
	// Output:
	// written
	// rejected: another holder has written since
}

func ExampleManager_Ping_atTheStart() {
	// Setup: three in-memory nodes.
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	cfg := redlock.Config{Nodes: q.Nodes()}

	m, err := redlock.New(cfg, redlock.WithLogger(slog.Default()))
	if err != nil {
		log.Fatal(err) // the error names the invalid setting
	}
	if err := m.Ping(ctx); err != nil {
		log.Println(err) // no quorum, or a node is misconfigured
	}
}

func ExampleManager_Admit() {
	// Setup: three new in-memory nodes and a manager with a restart guard.
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	m, err := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second, RestartGuard: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)

	if err := m.Admit(ctx); err != nil { // safe: new nodes cannot have lost a lock
		log.Fatal(err)
	}
	lock, err := m.TryLock(ctx, "report", redlock.WithFence())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(lock.Fence() > 0)
	// Output: true
}

func ExampleManager_Do_lost() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	err := m.Do(ctx, "import", func(ctx context.Context, _ *redlock.Lock) error {
		_ = m.ForceUnlock(context.Background(), "import") // as an operator might
		<-ctx.Done()                                      // the work notices the loss
		return ctx.Err()
	})
	if errors.Is(err, redlock.ErrNotHeld) {
		fmt.Println("stopped: the lock is no longer held")
	}
	// Output: stopped: the lock is no longer held
}

func ExampleManager_Lock_queue() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	var callers sync.WaitGroup
	for page := range 3 {
		callers.Go(func() {
			lock, err := m.Lock(ctx, "printer") // callers are served in FIFO order
			if err != nil {
				fmt.Println("not printed:", err)
				return
			}
			fmt.Println("printing page", page)
			_ = lock.Unlock(ctx) // wakes the next waiter
		})
	}
	callers.Wait()
	// Unordered output:
	// printing page 0
	// printing page 1
	// printing page 2
}

func ExampleManager_Inspect() {
	// Setup: three in-memory nodes and a lock held by another process.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	other, _ := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second, Owner: "worker-7"})
	defer other.Close(ctx)
	if _, err := other.TryLock(ctx, "report", redlock.WithTTL(time.Minute)); err != nil {
		log.Fatal(err)
	}

	state, err := m.Inspect(ctx, "report")
	if err != nil {
		fmt.Println("inspect failed:", err)
	}
	if state.Locked {
		fmt.Println(state.Resource, "is held by", state.Owner, "for", state.Remaining.Round(time.Minute))
	}
	for _, node := range state.Nodes {
		if node.Err != nil {
			fmt.Println(node.Node, "failed:", node.Err)
		}
	}
	// Output: report is held by worker-7 for 1m0s
}

func ExampleManager_Resume() {
	// Setup: three in-memory nodes and a lock acquired before a restart.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	other, _ := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second})
	defer other.Close(ctx)
	if _, err := other.TryLock(ctx, "import", redlock.WithTTL(time.Minute), redlock.WithToken("import-42")); err != nil {
		log.Fatal(err)
	}

	token := "import-42" // stable across restarts and unique to this process
	lock, err := m.TryLock(ctx, "import", redlock.WithToken(token))
	if errors.Is(err, redlock.ErrAlreadyHeld) {
		lock, err = m.Resume(ctx, "import", token)
	}
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	fmt.Println("resumed", lock.Resource(), "valid:", lock.Valid())
	// Output: resumed import valid: true
}

func ExampleLock_Detach() {
	// Setup: three in-memory nodes, a service, and a worker in another process.
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	m, jobs := q.Manager, make(chan string, 1)
	worker, err := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	defer worker.Close(ctx)

	lock, err := m.TryLock(ctx, "import", redlock.WithTTL(time.Minute)) // the worker must resume within this TTL
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	if err := lock.Detach(); err != nil { // the keys stay on the nodes
		fmt.Println("detach failed:", err)
		return
	}
	jobs <- lock.Token()

	// In the worker:
	lock, err = worker.Resume(ctx, "import", <-jobs, redlock.WithAutoRenew())
	if err != nil {
		fmt.Println("resume failed:", err)
		return
	}
	fmt.Println("importing:", lock.Valid())
	_ = lock.Unlock(ctx)
	// Output: importing: true
}

func ExampleManager_ForceUnlock() {
	// Setup: three in-memory nodes and a lock held by another process.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	other, _ := redlock.New(redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second, Owner: "worker-7"})
	defer other.Close(ctx)
	if _, err := other.TryLock(ctx, "report", redlock.WithTTL(time.Minute)); err != nil {
		log.Fatal(err)
	}

	if err := m.ForceUnlock(ctx, "report"); err != nil {
		fmt.Println("forced unlock failed:", err)
		return
	}
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("acquired:", lock.Valid()) // worker-7 may still be working
	// Output: acquired: true
}

func ExampleManager_ForceUnlockAll() {
	// Setup: three in-memory nodes and locks held by another process.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	for _, resource := range []string{"job:1", "job:2", "report"} {
		if _, err := m.TryLock(ctx, resource, redlock.WithTTL(time.Minute)); err != nil {
			log.Fatal(err)
		}
	}

	n, err := m.ForceUnlockAll(ctx, "job:") // also deletes strings under the prefix that are not locks
	fmt.Println("deleted:", n)
	if err != nil {
		fmt.Println("some nodes failed:", err)
	}
	// Output: deleted: 2
}

func Example_threeForms() {
	// Setup: this example needs servers. A test in test/docs runs it on real ones.
	ctx := context.Background()

	nodes, err := redlock.ParseNodes([]any{
		[]any{"10.0.0.1", 6379},                          // a host tuple
		map[string]any{"host": "10.0.0.2", "port": 6379}, // a dict
		"redis://10.0.0.3:26379?master=locks",            // a URI, here of a Sentinel
	})
	if err != nil {
		log.Fatal(err)
	}
	m, err := redlock.New(redlock.Config{Nodes: nodes, KeyPrefix: "lock:"})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)

	lock, err := m.Lock(ctx, "invoice:42") // waits for a holder; is not renewed
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("valid for", lock.Remaining()) // almost 10s
	if err := m.Extend(ctx, lock, time.Minute); err != nil {
		log.Fatal(err)
	}
	fmt.Println(m.IsLocked(ctx, "invoice:42")) // true if anyone holds it
	if err := m.Unlock(ctx, lock); err != nil {
		log.Fatal(err)
	}
}
