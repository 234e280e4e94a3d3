// Command crowd has several managers contend for one lock or semaphore. It compiles with the previous
// release and with the working tree.
//
//	crowd [flags] ADDRESSES...
//
// Each argument is a comma-separated list of the servers, and the managers use them in turn. After a
// warm-up, the command prints the acquisitions per second, the requests per acquisition and server, and the most
// acquisitions during one wait.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

var (
	managers = flag.Int("managers", 2, "number of managers")
	callers  = flag.Int("callers", 1, "number of callers in each manager")
	permits  = flag.Int("permits", 0, "size of the semaphore, or 0 for a lock")
	hold     = flag.Duration("hold", 2*time.Millisecond, "how long each caller holds the lock")
	warmUp   = flag.Duration("warm-up", 1500*time.Millisecond, "time before the measurement")
	length   = flag.Duration("time", 3*time.Second, "length of the measurement")
)

// A crowd counts what its callers do.
type crowd struct {
	requests atomic.Int64

	mu           sync.Mutex // guards the fields below
	acquisitions int
	from, cycled sample // at the end of the warm-up, and of the last complete cycle
	mostPassed   int
}

type sample struct {
	at                     time.Time
	acquisitions, requests int
}

func main() {
	flag.Parse()
	if err := new(crowd).run(flag.Args()); err != nil {
		log.Fatal(err)
	}
}

func (c *crowd) run(routes []string) error {
	ctx, stop := context.WithTimeout(context.Background(), *warmUp+*length)
	defer stop()
	var loops sync.WaitGroup
	var servers int
	for i := range *managers {
		nodes, err := redlock.ParseNodes(strings.Split(routes[i%len(routes)], ","))
		if err != nil {
			return err
		}
		servers = len(nodes)
		for i := range nodes {
			nodes[i].Dialer = c.dial
		}
		m, err := redlock.New(redlock.Config{Nodes: nodes})
		if err != nil {
			return err
		}
		// Otherwise canceled attempts could leave keys for the next crowd.
		defer func() { _ = m.Close(context.Background()) }()
		for range *callers {
			loops.Go(func() { c.loop(ctx, m) })
		}
	}
	time.AfterFunc(*warmUp, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.from = c.sampleLocked()
	})
	<-ctx.Done()
	c.mu.Lock()
	to := c.sampleLocked()
	if *permits == 0 { // a queue serves the distant managers in a row, so a part of a cycle is no fair sample
		to = c.cycled
	}
	acquisitions := float64(to.acquisitions - c.from.acquisitions)
	requests := float64(to.requests-c.from.requests) / float64(servers)
	fmt.Println(acquisitions/to.at.Sub(c.from.at).Seconds(), requests/acquisitions, c.mostPassed)
	c.mu.Unlock()
	loops.Wait()
	return nil
}

func (c *crowd) sampleLocked() sample {
	return sample{at: time.Now(), acquisitions: c.acquisitions, requests: int(c.requests.Load())}
}

func (c *crowd) loop(ctx context.Context, m *redlock.Manager) {
	var opts []redlock.LockOption
	if *permits > 0 {
		opts = append(opts, redlock.WithPermits(*permits))
	}
	for ctx.Err() == nil {
		c.mu.Lock()
		before := c.acquisitions
		c.mu.Unlock()
		lock, err := m.Lock(ctx, "crowded", opts...)
		if err != nil {
			continue
		}
		c.noteAcquisition(before)
		time.Sleep(*hold)
		_ = lock.Unlock(context.Background())
	}
}

// noteAcquisition counts the end of a wait that began after the given number of acquisitions.
func (c *crowd) noteAcquisition(before int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acquisitions++
	if c.from.at.IsZero() {
		return
	}
	c.mostPassed = max(c.mostPassed, c.acquisitions-1-max(before, c.from.acquisitions))
	if (c.acquisitions-c.from.acquisitions)%*managers == 0 {
		c.cycled = c.sampleLocked()
	}
}

func (c *crowd) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &countingConn{conn, &c.requests}, nil
}

// A countingConn counts the RESP arrays that are written. No argument of these requests starts with an asterisk.
type countingConn struct {
	net.Conn
	requests *atomic.Int64
}

func (c *countingConn) Write(p []byte) (int, error) {
	c.requests.Add(int64(strings.Count("\r\n"+string(p), "\r\n*")))
	return c.Conn.Write(p)
}
