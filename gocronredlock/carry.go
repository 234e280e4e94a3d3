package gocronredlock

import (
	"fmt"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
)

const (
	carryDelay = 100 * time.Millisecond // lets gocron add the new job and free the old one's singleton slot
	carryLimit = 2 * time.Second
)

// A carrier passes a waiting trigger to the job that replaces its own. The trigger keeps what it has
// seen, so it does not repeat a run that has started meanwhile.
type carrier struct {
	scheduler gocron.Scheduler
	report    func(error)

	mu      sync.Mutex // guards pending
	pending map[identity]*trigger
}

// carry triggers the replacement of a job that was stopped while t waited. It reports t if there is none.
func (c *carrier) carry(job identity, t *trigger) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending[job] = t
	time.AfterFunc(carryDelay, func() {
		for _, j := range c.scheduler.Jobs() {
			if (identity{j.ID(), j.Name()}) == job && c.isPending(job, t) {
				_ = j.RunNow() // only once, because a second call could repeat the run
			}
		}
	})
	time.AfterFunc(carryLimit, func() {
		if shutDown := isShutDown(c.scheduler); c.abandon(job, t) && !shutDown {
			c.report(fmt.Errorf("gocronredlock: %v was stopped or replaced while a trigger waited for the leader; "+
				"the run is lost unless another instance starts it", job))
		}
	})
}

// take returns the trigger that is being carried to a job, or nil.
func (c *carrier) take(job identity) *trigger {
	if job.anonymous() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.pending[job]
	delete(c.pending, job)
	return t
}

func (c *carrier) isPending(job identity, t *trigger) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pending[job] == t
}

// abandon stops carrying t, and reports whether it was still pending.
func (c *carrier) abandon(job identity, t *trigger) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending[job] != t {
		return false
	}
	delete(c.pending, job)
	return true
}
