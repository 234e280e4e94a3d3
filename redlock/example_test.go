package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A paragraph that begins with "Setup:" prepares an example. The manual quotes
// examples without it.

func Example() {
	ctx := context.Background()
	nodes, err := redlock.ParseNodes("redis://localhost:6379")
	if err != nil {
		log.Fatal(err)
	}
	m, err := redlock.New(redlock.Config{
		Nodes:     nodes,
		KeyPrefix: "lock:", // keeps the locks apart from your data
	})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)

	err = m.Do(ctx, "invoice:42", func(ctx context.Context, lock *redlock.Lock) error {
		return nil // critical section; ctx is canceled if the lock is lost
	})
	log.Println("done:", err)
}

func Example_quorum() {
	m, err := redlock.New(redlock.Config{
		Nodes: []redlock.Node{
			redlock.Addr("10.0.0.1", 6379),
			redlock.Addr("10.0.0.2", 6379),
			{Host: "10.0.0.3", Username: "locker", Password: "secret", TLS: true},
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	// Output:
}

func ExampleOpen() {
	m, err := redlock.Open("redis://10.0.0.1", "redis://10.0.0.2:6380/1", "unix:///run/redis.sock")
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(context.Background())
	// Output:
}

func ExampleManager_Do() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	var ran bool
	err := m.Do(ctx, "invoice:42", func(ctx context.Context, lock *redlock.Lock) error {
		ran = true
		fmt.Println("sending", lock.Resource()) // pass ctx to every call made here
		return ctx.Err()
	}, redlock.WithWait(30*time.Second))
	switch {
	case !ran && errors.Is(err, redlock.ErrTaken):
		fmt.Println("still held by another process after the wait")
	case !ran:
		fmt.Println("the lock was not acquired:", err)
	case errors.Is(err, redlock.ErrNotHeld):
		fmt.Println("a lock ended during the work:", err)
	case err != nil:
		fmt.Println("the function or the release has failed:", err)
	}
	// Output: sending invoice:42
}

func ExampleManager_TryLock() {
	// Setup: three in-memory nodes and the work.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	writeReport := func(ctx context.Context) error {
		fmt.Println("writing the report")
		return ctx.Err()
	}

	lock, err := m.TryLock(ctx, "report", redlock.WithTTL(30*time.Second))
	switch {
	case errors.Is(err, redlock.ErrTaken):
		fmt.Println("held by another process")
		return
	case err != nil:
		fmt.Println("acquire failed:", err)
		return
	}
	defer func() {
		if err := lock.Unlock(ctx); err != nil {
			fmt.Println("release failed:", err)
		}
	}()
	if err := writeReport(lock.Context(ctx)); err != nil { // that context is canceled if the lock ends
		fmt.Println("the report failed:", err)
	}
	// Output: writing the report
}

func ExampleManager_Lock() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	waiting, cancel := context.WithTimeout(ctx, 5*time.Second)
	lock, err := m.Lock(waiting, "report") // waits up to 5s; the lock is not renewed
	cancel()                               // the context bounds the wait, not the lock
	if err != nil {
		fmt.Println(err)
		return
	}
	defer lock.Unlock(ctx)
	fmt.Println("acquired:", lock.Valid())
	// Output: acquired: true
}

func ExampleManager_Extend() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	err = m.Extend(ctx, lock, time.Minute) // the same as lock.Extend(ctx, time.Minute)
	fmt.Println(lock.Remaining() > 50*time.Second, err)
	// Output: true <nil>
}

func ExampleManager_Unlock() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(m.Unlock(ctx, lock)) // the same as lock.Unlock(ctx)
	// Output: <nil>
}

func ExampleManager_IsLocked() {
	// Setup: three in-memory nodes and a holder.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	if _, err := m.TryLock(ctx, "report"); err != nil {
		log.Fatal(err)
	}

	// The answer can change at once. To act only if the lock is free, call TryLock instead.
	locked, err := m.IsLocked(ctx, "report") // by any holder
	fmt.Println(locked, err)
	// Output: true <nil>
}

func ExampleManager_Held() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	if _, err := m.TryLock(ctx, "report"); err != nil {
		log.Fatal(err)
	}

	for _, lock := range m.Held() {
		fmt.Println(lock.Resource())
	}
	// Output: report
}

func ExampleManager_Ping() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	if err := m.Ping(ctx); err != nil { // at start-up, and not as a readiness probe
		log.Fatal(err) // for example, a wrong password, a replica or no quorum
	}
	fmt.Println("connected")
	// Output: connected
}

func ExampleManager_Close() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	// First stop the work and wait for it, because Close releases a lock from Lock at once.
	closing, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err = m.Close(closing)
	fmt.Println(err, lock.Err())
	// Output: <nil> redlock: released
}

func ExampleLock_Extend() {
	// Setup: three in-memory nodes and the work.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	writePage := func(ctx context.Context, page int) error {
		fmt.Println("page", page)
		return ctx.Err()
	}

	lock, err := m.TryLock(ctx, "report", redlock.WithTTL(30*time.Second)) // at least three times what a page takes
	if err != nil {
		fmt.Println(err)
		return
	}
	defer lock.Unlock(ctx)
	working := lock.Context(ctx) // canceled if the lock ends
	for page := range 3 {
		if err := lock.Extend(ctx, 0); err != nil { // resets the TTL to 30s
			if !lock.Valid() {
				fmt.Println("stopping:", err)
				return
			}
			fmt.Println("not extended:", err) // the lock can outlast a short outage
		}
		if err := writePage(working, page); err != nil {
			fmt.Println("stopping:", err)
			return
		}
	}
	// Output:
	// page 0
	// page 1
	// page 2
}

func ExampleLock_ExtendBy() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report", redlock.WithTTL(30*time.Second))
	if err != nil {
		log.Fatal(err)
	}

	before := lock.Until()
	err = lock.ExtendBy(ctx, time.Minute)
	fmt.Println(lock.Until().Sub(before) >= time.Minute, err)
	// Output: true <nil>
}

func ExampleLock_Unlock() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(lock.Unlock(ctx))
	fmt.Println(lock.Unlock(ctx))
	// Output:
	// <nil>
	// redlock: unlock "report": released
}

func ExampleLock_IsHeld() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	held, err := lock.IsHeld(ctx) // queries the nodes; Valid does not
	fmt.Println(held, err)
	// Output: true <nil>
}

func ExampleLock_Valid() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	before := lock.Valid()
	err = lock.Unlock(ctx)
	fmt.Println(before, lock.Valid(), err)
	// Output: true false <nil>
}

func ExampleLock_Until() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report", redlock.WithTTL(10*time.Second))
	if err != nil {
		log.Fatal(err)
	}

	// The validity excludes 1% of the TTL plus 2ms to allow for clock drift.
	fmt.Println(time.Until(lock.Until()) < 9900*time.Millisecond)
	// Output: true
}

func ExampleLock_Remaining() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report", redlock.WithTTL(time.Minute))
	if err != nil {
		log.Fatal(err)
	}

	if lock.Remaining() > 5*time.Second {
		fmt.Println("time enough for one more page")
	}
	// Output: time enough for one more page
}

func ExampleLock_Done() {
	// Setup: three in-memory nodes.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager

	lock, err := m.Lock(ctx, "report", redlock.WithTTL(500*time.Millisecond), redlock.WithWait(time.Minute))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer lock.Unlock(ctx)
	select {
	case <-lock.Done(): // closed by a local timer, without I/O
		fmt.Println(lock.Err()) // any work must stop now, which Lock.Context signals too
	case <-time.After(time.Minute):
		fmt.Println("the work is done")
	}
	// Output: redlock: expired
}

func ExampleLock_Err() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(lock.Err())
	if err := lock.Unlock(ctx); err != nil {
		fmt.Println("release failed:", err)
	}
	fmt.Println(lock.Err(), errors.Is(lock.Err(), redlock.ErrNotHeld))
	// Output:
	// <nil>
	// redlock: released true
}

func ExampleLock_Context() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	working := lock.Context(ctx) // canceled when the lock is no longer held
	fmt.Println(lock.Unlock(ctx))
	<-working.Done()
	fmt.Println(context.Cause(working))
	// Output:
	// <nil>
	// redlock: released
}

func ExampleLock_Token() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	state, err := m.Inspect(ctx, "report")
	fmt.Println(state.Token == lock.Token(), err) // the nodes store the token
	// Output: true <nil>
}

func ExampleLock_TTL() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(lock.TTL()) // Config.TTL
	// Output: 10s
}

func ExampleLock_Resource() {
	// Setup: three in-memory nodes and a lock.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	lock, err := m.TryLock(ctx, "report")
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(lock.Resource())
	// Output: report
}

func ExampleWithAutoRenew() {
	// Setup: three in-memory nodes and the work.
	q, _ := redlocktest.Start(3) // a program calls redlock.New
	defer q.Close()
	ctx, m := context.Background(), q.Manager
	writeReport := func(ctx context.Context) error {
		fmt.Println("writing the report")
		return ctx.Err()
	}

	lock, err := m.TryLock(ctx, "report", redlock.WithAutoRenew())
	if err != nil {
		fmt.Println("acquire failed:", err)
		return
	}
	defer lock.Unlock(ctx)                                 // until then it is renewed, as long as a quorum replies
	if err := writeReport(lock.Context(ctx)); err != nil { // that context is canceled if the lock ends
		fmt.Println("the report failed:", err)
	}
	// Output: writing the report
}
