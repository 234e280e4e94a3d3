package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

func ExampleWithTTL() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	lock, err := m.TryLock(ctx, "report", redlock.WithTTL(30*time.Second))
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	fmt.Println(lock.TTL())
	// Output: 30s
}

func ExampleWithNoExpiry() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	// If this process crashes, the lock stays until an operator releases it.
	lock, err := m.TryLock(ctx, "migration", redlock.WithNoExpiry())
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer func() {
		if err := lock.Unlock(ctx); err != nil {
			log.Println("the lock may stay until an operator releases it:", err)
		}
	}()
	fmt.Println(lock.Until().IsZero(), lock.Extend(ctx, 0))
	// Output: true redlock: extend "migration": no expiry
}

func ExampleWithMaxHold() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	lock, err := m.TryLock(ctx, "report", redlock.WithMaxHold(time.Minute))
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	err = lock.Extend(ctx, time.Hour) // capped by WithMaxHold
	fmt.Println(lock.Remaining() <= time.Minute, err)
	// Output: true <nil>
}

func ExampleWithToken() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	// Two processes must never use one token at the same time, because each could release the other's lock.
	lock, err := m.TryLock(ctx, "report", redlock.WithToken("worker-7"))
	if errors.Is(err, redlock.ErrAlreadyHeld) {
		fmt.Println("held with this token already")
		return
	}
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	fmt.Println(lock.Token())
	// Output: worker-7
}

func ExampleWithOwnerNote() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	lock, err := m.TryLock(ctx, "deploy", redlock.WithOwnerNote("version 7"))
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	state, err := m.Inspect(ctx, "deploy") // Owner is like "web-1:815 (version 7)"
	fmt.Println(strings.HasSuffix(state.Owner, " (version 7)"), err)
	// Output: true <nil>
}

func ExampleWithWait() {
	// Setup: three in-memory nodes and a holder.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	if _, err := m.TryLock(ctx, "report"); err != nil {
		log.Fatal(err)
	}

	err := m.Do(ctx, "report", func(ctx context.Context, _ *redlock.Lock) error {
		return ctx.Err() // the work may take longer than the wait
	}, redlock.WithWait(200*time.Millisecond))
	if errors.Is(err, redlock.ErrTaken) {
		fmt.Println("still taken")
	} else if err != nil {
		fmt.Println("failed:", err)
	}
	// Output: still taken
}

func ExampleWaitLimit() {
	fmt.Println(redlock.WaitLimit(redlock.WithFence(), redlock.WithWait(time.Minute)))
	fmt.Println(redlock.WaitLimit(redlock.WithFence()))
	// Output:
	// 1m0s true
	// 0s false
}

func ExampleManager_Timing() {
	m, err := redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Addr("10.0.0.1", 6379)}, Margin: 2 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	fmt.Println(m.Timing())
	// Output: 10s 2s
}

func ExampleWithAttempts() {
	// Setup: three in-memory nodes and a holder.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	if _, err := m.TryLock(ctx, "report"); err != nil {
		log.Fatal(err)
	}

	lock, err := m.Lock(ctx, "report", redlock.WithAttempts(2)) // includes the first attempt
	if errors.Is(err, redlock.ErrTaken) {
		fmt.Println("still taken")
		return
	}
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	// Output: still taken
}

func ExampleWithBackoff() {
	// Setup: three in-memory nodes and a holder.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	if _, err := m.TryLock(ctx, "report"); err != nil {
		log.Fatal(err)
	}

	pauses := func(attempt int) time.Duration {
		fmt.Println("pause", attempt)
		return time.Duration(attempt) * 10 * time.Millisecond
	}
	lock, err := m.Lock(ctx, "report", redlock.WithAttempts(3), redlock.WithBackoff(pauses))
	if errors.Is(err, redlock.ErrTaken) {
		fmt.Println("still taken")
		return
	}
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	// Output:
	// pause 1
	// pause 2
	// still taken
}

func ExampleWithPermits() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	for range 3 {
		permit, err := m.TryLock(ctx, "export", redlock.WithPermits(2))
		if err != nil {
			fmt.Println(err)
			return
		}
		defer permit.Unlock(ctx)
		fmt.Println("acquired a permit")
	}
	// Output:
	// acquired a permit
	// acquired a permit
	// redlock: lock "export": taken: no free permit among 2
}

func ExampleWithShared() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	err := m.Do(ctx, "catalog", func(ctx context.Context, _ *redlock.Lock) error {
		fmt.Println("reading") // other readers may be here too, but no writer
		return ctx.Err()
	}, redlock.WithShared())
	if err != nil {
		fmt.Println("failed:", err)
	}
	// Output: reading
}

func ExampleWithoutBarging() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	lock, err := m.TryLock(ctx, "report", redlock.WithoutBarging())
	if errors.Is(err, redlock.ErrTaken) {
		fmt.Println("waiting for the report")
		lock, err = m.Lock(ctx, "report")
	}
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	fmt.Println(lock.Valid())
	// Output: true
}

func ExampleWithCarry() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	lock, err := m.TryLock(ctx, "report", redlock.WithCarry("request 17"))
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	fmt.Println(lock.Carry())
	// Output: request 17
}

func ExampleLock_Carry() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	lock, err := m.TryLock(ctx, "report", redlock.WithCarry("request 17"))
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)
	for _, held := range m.Held() {
		fmt.Println(held.Resource(), "is held for", held.Carry())
	}
	// Output: report is held for request 17
}

func ExampleWithIgnoreReleaseError() {
	// Setup: three in-memory nodes and work that loses its lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	work := func(ctx context.Context, lock *redlock.Lock) error {
		return m.ForceUnlock(context.WithoutCancel(ctx), lock.Resource())
	}

	fmt.Println(m.Do(ctx, "report", work))
	// The option also hides a loss that only the release finds, so use it only if an overlap does no harm.
	fmt.Println(m.Do(ctx, "report", work, redlock.WithIgnoreReleaseError()))
	// Output:
	// redlock: unlock "report": lost
	// <nil>
}

func ExampleWithLogger() {
	// Setup: a log handler with reproducible output.
	timeless := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	handler := slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{ReplaceAttr: timeless})

	cfg := redlock.Config{Nodes: []redlock.Node{redlock.Addr("10.0.0.1", 6379), redlock.Addr("10.0.0.2", 6379)}}
	m, err := redlock.New(cfg, redlock.WithLogger(slog.New(handler)))
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	// Output:
	// level=WARN msg="redlock: 2 nodes tolerate no more failures than 1 would; an odd number is better"
}

func ExampleWithHooks() {
	// Setup: three in-memory nodes.
	ctx := context.Background()
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	defer q.Close()
	cfg := redlock.Config{Nodes: q.Nodes(), NodeTimeout: 5 * time.Second}

	var held, refused atomic.Int64 // hooks may run concurrently
	m, err := redlock.New(cfg, redlock.WithHooks(redlock.Hooks{
		Acquired: func(redlock.LockEvent) { held.Add(1) },
		Refused:  func(redlock.LockEvent) { refused.Add(1) },
		Released: func(redlock.LockEvent) { held.Add(-1) },
		Lost: func(e redlock.LockEvent) {
			held.Add(-1)
			fmt.Println(e.Resource, "was lost after", e.Held, e.Err)
		},
	}))
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)

	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	_, err = m.TryLock(ctx, "report") // refused, because the lock is held
	fmt.Println("taken:", errors.Is(err, redlock.ErrTaken))
	fmt.Println("held:", held.Load(), "refused:", refused.Load())
	err = lock.Unlock(ctx)
	fmt.Println("held:", held.Load(), err)
	// Output:
	// taken: true
	// held: 1 refused: 1
	// held: 0 <nil>
}

func ExampleQuorumError() {
	// Setup: three in-memory nodes, two of which have stopped.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	q.StopNode(1)
	q.StopNode(2)

	lock, err := m.TryLock(ctx, "report")
	var votes *redlock.QuorumError
	if errors.As(err, &votes) {
		fmt.Printf("%s %q: %d of %d nodes failed\n", votes.Op, votes.Resource, votes.Failed, votes.Total)
	}
	if err != nil {
		log.Println(err) // it names each failed node and the cause
		return
	}
	defer lock.Unlock(ctx)
	// Output: lock "report": 2 of 3 nodes failed
}

func ExampleConfigError() {
	_, err := redlock.Open("redis://10.0.0.1", "redis://10.0.0.2:port")
	var config *redlock.ConfigError
	if errors.As(err, &config) {
		fmt.Println(config.Field)
	}
	fmt.Println(err)
	// Output:
	// nodes[1].port
	// redlock: nodes[1].port: not an integer; use digits only
}
