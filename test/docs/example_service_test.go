package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/redlock-go/redlock/redlock"
)

func Example_miniredis() {
	// Setup: what a test gets from miniredis.RunT and t.Context.
	server, runErr := miniredis.Run()
	if runErr != nil {
		log.Fatal(runErr)
	}
	defer server.Close()
	ctx := context.Background()

	m, err := redlock.Open(server.Addr()) // server is from miniredis.RunT(t)
	if err != nil {
		log.Fatal(err)
	}
	defer m.Close(ctx)
	lock, err := m.TryLock(ctx, "report", redlock.WithTTL(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	server.FastForward(time.Minute)
	fmt.Println(server.Exists("report"))                            // false
	fmt.Println(lock.Valid())                                       // true: the holder's clock has not moved
	fmt.Println(errors.Is(lock.Extend(ctx, 0), redlock.ErrNotHeld)) // true
	// Output:
	// false
	// true
	// true
}
