// Command reader is like the command process, for a shared lock. It compiles with every version that has readers.
//
//	reader RESOURCE NODES
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

func main() {
	nodes, err := redlock.ParseNodes(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	for i := range nodes {
		nodes[i].ConnectTimeout = time.Minute
	}
	m, err := redlock.New(redlock.Config{Nodes: nodes, TTL: time.Hour, NodeTimeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	var lock *redlock.Lock
	for ctx, in := context.Background(), bufio.NewScanner(os.Stdin); in.Scan(); {
		switch in.Text() {
		case "try":
			lock, err = m.TryLock(ctx, os.Args[1], redlock.WithShared())
		case "wait":
			lock, err = m.Lock(ctx, os.Args[1], redlock.WithShared())
		case "extend":
			err = lock.Extend(ctx, 2*time.Hour)
		case "unlock":
			err = lock.Unlock(ctx)
		}
		switch {
		case errors.Is(err, redlock.ErrTaken):
			fmt.Println("is taken")
		case err != nil:
			fmt.Println(err)
		default:
			fmt.Println(lock.Token())
		}
	}
}
