// Command workload acquires and releases locks as fast as it can. It compiles with the previous
// release and with the working tree.
//
//	workload [flags] ADDRESS...
//
// For each duration on its standard input, it works for that long and prints its cycles per second.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/redlock"
)

var (
	callers   = flag.Int("callers", 1, "number of concurrent callers")
	contended = flag.Bool("contended", false, "give each caller its own manager, and all the same resource")
	onClients = flag.Bool("clients", false, "reach the servers through go-redis clients")
	cluster   = flag.Bool("cluster", false, "treat the servers as the members of one cluster")
)

// A caller acquires one resource in a loop.
type caller struct {
	manager  *redlock.Manager
	resource string
}

func main() {
	flag.Parse()
	if err := run(flag.Args()); err != nil {
		log.Fatal(err)
	}
}

func run(addrs []string) error {
	all, err := newCallers(addrs)
	if err != nil {
		return err
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		d, err := time.ParseDuration(lines.Text())
		if err != nil {
			return err
		}
		perSecond, err := measure(all, d)
		if err != nil {
			return err
		}
		fmt.Println(perSecond)
	}
	return nil
}

func newCallers(addrs []string) ([]caller, error) {
	all := make([]caller, *callers)
	var m *redlock.Manager
	for i := range all {
		if m == nil || *contended {
			var err error
			if m, err = newManager(addrs); err != nil {
				return nil, err
			}
		}
		all[i] = caller{m, fmt.Sprint("caller-", i)}
		if *contended {
			all[i].resource = "contended"
		}
	}
	return all, nil
}

func newManager(addrs []string) (*redlock.Manager, error) {
	switch {
	case *cluster && *onClients:
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs})
		return redlock.New(redlock.Config{Nodes: []redlock.Node{redlock.Client(client)}})
	case *cluster:
		return redlock.New(redlock.Config{Nodes: []redlock.Node{{Cluster: addrs}}})
	case !*onClients:
		return redlock.Open(addrs...)
	}
	var cfg redlock.Config
	for _, addr := range addrs {
		cfg.Nodes = append(cfg.Nodes, redlock.Client(redis.NewClient(&redis.Options{Addr: addr})))
	}
	return redlock.New(cfg)
}

// measure runs all callers for d and returns their cycles per second.
func measure(all []caller, d time.Duration) (float64, error) {
	var cycles atomic.Int64
	var group errgroup.Group
	start := time.Now()
	for _, c := range all {
		group.Go(func() error {
			for time.Since(start) < d {
				if err := c.cycle(context.Background()); err != nil {
					return err
				}
				cycles.Add(1)
			}
			return nil
		})
	}
	err := group.Wait()
	return float64(cycles.Load()) / time.Since(start).Seconds(), err
}

func (c caller) cycle(ctx context.Context) error {
	lock, err := c.manager.Lock(ctx, c.resource)
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}
