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
			fmt.Println("no transfer:", err)
			return
		}
	}
	if lock.Remaining() < 5*time.Second { // WithMaxHold or a short TTL can limit the extension
		fmt.Println("no transfer: too little time is left")
		return
	}
	fmt.Println("there is time for the transfer:", within.Err() == nil)
	// Output: there is time for the transfer: true
}

func ExampleWithFence() {
	// Setup: three in-memory nodes, and an earlier holder that was paused until its lock had ended.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	paused, err := m.Lock(ctx, "report", redlock.WithFence())
	if err != nil {
		log.Fatal(err)
	}
	_ = paused.Unlock(ctx)

	var highest uint64 // the resource stores this, and compares it atomically with each write
	write := func(fence uint64) {
		if fence < highest {
			fmt.Println("rejected: another holder has written since")
			return
		}
		highest = fence
		fmt.Println("written")
	}

	lock, err := m.Lock(ctx, "report", redlock.WithFence())
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	write(lock.Fence())
	write(paused.Fence()) // an earlier holder wakes up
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
	defer m.Close(ctx)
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

	// This is an operator's step, and never part of a service's start. If nodes have lost a lock
	// that is still held, as in a restart without their data, it allows a second holder.
	fmt.Println(m.Admit(ctx))
	// Output: <nil>
}

func ExampleManager_Do_lost() {
	// Setup: three in-memory nodes, and work during which an operator releases the lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	importAll := func(ctx context.Context) error {
		_ = m.ForceUnlock(context.Background(), "import")
		<-ctx.Done()
		return ctx.Err()
	}

	err := m.Do(ctx, "import", func(ctx context.Context, _ *redlock.Lock) error {
		return importAll(ctx) // ctx is canceled when the lock is lost
	})
	if errors.Is(err, redlock.ErrNotHeld) {
		fmt.Println("stopped: the lock is no longer held")
	} else if err != nil {
		fmt.Println("failed:", err)
	}
	// Output: stopped: the lock is no longer held
}

func ExampleManager_Lock_queue() {
	// Setup: three in-memory nodes and the work.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	printPage := func(ctx context.Context, page int) error {
		fmt.Println("printing page", page)
		return ctx.Err()
	}

	var callers sync.WaitGroup
	for page := range 3 {
		callers.Go(func() {
			lock, err := m.Lock(ctx, "printer") // callers are served in FIFO order
			if err != nil {
				fmt.Println("not printed:", err)
				return
			}
			defer lock.Unlock(ctx) // wakes the next waiter
			if err := printPage(lock.Context(ctx), page); err != nil {
				fmt.Println("not printed:", err)
			}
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

	// The token must outlast a restart, and differ for each replica, or they resume each other's lock.
	token := "import-42"
	lock, err := m.TryLock(ctx, "import", redlock.WithToken(token))
	if errors.Is(err, redlock.ErrAlreadyHeld) {
		// The predecessor must have exited, or both hold the lock. A rolling update does not ensure that.
		lock, err = m.Resume(ctx, "import", token)
	}
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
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
	importAll := func(ctx context.Context) error {
		fmt.Println("importing")
		return ctx.Err()
	}

	lock, err := m.TryLock(ctx, "import", redlock.WithTTL(time.Minute)) // the worker must resume within this TTL
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	if err := lock.Detach(); err != nil { // the keys stay on the nodes
		fmt.Println("detach failed:", err)
		return
	}
	jobs <- lock.Token() // if two workers get the token, both hold the lock

	// In the worker:
	lock, err = worker.Resume(ctx, "import", <-jobs, redlock.WithAutoRenew())
	if err != nil {
		fmt.Println("resume failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	if err := importAll(lock.Context(ctx)); err != nil { // that context is canceled if the lock ends
		fmt.Println("import failed:", err)
	}
	// Output: importing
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

	// This is an operator's step, for a holder that has exited. One that still runs goes on beside the next.
	fmt.Println(m.ForceUnlock(ctx, "report"))
	// Output: <nil>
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

	// This is an operator's step, for holders that have exited. One that still runs goes on beside the next.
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
	defer func() {
		if err := m.Unlock(ctx, lock); err != nil {
			log.Println(err)
		}
	}()
	fmt.Println("valid for", lock.Remaining()) // almost 10s
	if err := m.Extend(ctx, lock, time.Minute); err != nil {
		log.Println(err)
		return
	}
	fmt.Println(m.IsLocked(ctx, "invoice:42")) // true if anyone holds it
}
