// Command status runs a job and prints its status, as the commands on its standard input say. It is separate from
// command process, because the oldest version under test has no status.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

func main() {
	nodes, err := redlock.ParseNodes(strings.Fields(os.Args[1]))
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
	job := recipes.Job{Manager: m, Name: "report", Period: 24 * time.Hour}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		ctx, cancel := context.WithCancel(context.Background())
		switch command, key, _ := strings.Cut(in.Text(), " "); command {
		case "cancel", "fail":
			ran, _ := job.RunKey(ctx, key, func(context.Context, *redlock.Lock) error {
				if command == "cancel" {
					cancel()
				}
				return errors.New("the work is unfinished")
			})
			fmt.Println(ran)
		case "status":
			s, err := job.Status(ctx)
			fmt.Printf("%s %s, ended: %t, failures: %d, error: %v\n",
				s.LastRun.ID, s.LastRun.State, !s.LastRun.EndedAt.IsZero(), s.ConsecutiveFailures, err)
		}
		cancel()
	}
}
