package gocronredlock

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/redlock"
)

// A Locker is a [gocron.Locker] that assigns each job to the first instance that triggers it. That
// instance owns the job until it crashes, or until the job is removed or stopped and its last run has
// returned. A trigger is skipped while the previous run is in progress.
//
// Jobs are identified by name, so give each a unique one with [gocron.WithName]. Applications that share
// nodes need different names or a different [redlock.Config.KeyPrefix].
//
// A Locker is safe for concurrent use, but represents one instance: create one for each scheduler.
type Locker struct {
	m        *redlock.Manager
	opts     []redlock.LockOption
	instance string // identifies its marks

	mu   sync.Mutex      // guards jobs and the mutable fields of its values; never held during I/O
	jobs map[string]*job // by name
}

// A job is the local state of a job that this instance owns or is trying to own.
type job struct {
	gate      gate
	running   bool
	stopWatch func() bool // stops watching the context of the last run; set unless running
}

// NewLocker returns a Locker for [gocron.WithDistributedLocker] or [gocron.WithDistributedJobLocker].
// The options, such as [redlock.WithTTL], apply to the lock of each job. It does no I/O.
func NewLocker(m *redlock.Manager, opts ...redlock.LockOption) (*Locker, error) {
	if err := checkOwnership(m, opts); err != nil {
		return nil, err
	}
	return &Locker{m: m, opts: slices.Clone(opts), instance: rand.Text(), jobs: map[string]*job{}}, nil
}

// Lock is called by gocron before each run. Its error matches [redlock.ErrTaken] if another instance
// owns the job or has just run it, or if the previous run is in progress. If the owner has not started
// the run yet, Lock waits up to one TTL for it to do so or to leave. If ctx is canceled
// meanwhile, Lock returns its error. Under [gocron.WithLimitConcurrentJobs], an instance that
// owns a job does not wait, because that would keep its own jobs from running.
//
// The ownership lasts as long as ctx, which gocron cancels when the job is removed or stopped. A
// wrapper must therefore not add a timeout to it.
func (l *Locker) Lock(ctx context.Context, name string) (gocron.Lock, error) {
	name = strings.Clone(name) // it outlives the call, as a key of jobs
	j, ok := l.begin(name)
	if !ok {
		return nil, fmt.Errorf("gocronredlock: job %q is still running: %w", name, redlock.ErrTaken)
	}
	t := j.gate.history.begin(l.instance)
	t.urgent = occupiesSlot() && l.ownsJob()
	if err := j.gate.admit(ctx, t); err != nil {
		l.end(ctx, name, j)
		return nil, err
	}
	return run(sync.OnceFunc(func() {
		if ctx.Err() != nil {
			j.gate.dismiss(ctx, t)
		}
		l.end(ctx, name, j)
	})), nil
}

// Context returns a copy of parent that is also canceled when this instance does not own the named
// job, or ceases to. Call it at the start of a run, and call cancel at the end.
func (l *Locker) Context(parent context.Context, name string) (ctx context.Context, cancel context.CancelFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var owned *ownership
	if j := l.jobs[name]; j != nil {
		owned = j.gate.ownership
	}
	return owned.context(parent)
}

// ownsJob reports whether this instance owns any job.
func (l *Locker) ownsJob() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.jobs {
		if j.gate.ownership.held() {
			return true
		}
	}
	return false
}

// begin records that the job is running. It reports false if it already is.
func (l *Locker) begin(name string) (*job, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	j := l.jobs[name]
	if j != nil && j.running {
		return nil, false
	}
	if j == nil || !j.stopWatch() { // a watch that has fired releases the old ownership
		j = &job{gate: gate{
			ownership: newOwnership(l.m, "job:"+name, l.opts), mark: newMark(l.m, "job:"+name), history: &history{},
		}}
		l.jobs[name] = j
	}
	j.running = true
	return j, true
}

// end records that the job is idle, and arranges to release its ownership when ctx is done.
func (l *Locker) end(ctx context.Context, name string, j *job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	j.running = false
	j.stopWatch = context.AfterFunc(ctx, func() {
		l.forget(name, j)
		_ = j.gate.ownership.release(context.WithoutCancel(ctx)) // on failure, the lock expires
	})
}

func (l *Locker) forget(name string, j *job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.jobs[name] == j {
		delete(l.jobs, name)
	}
}

// A run is the [gocron.Lock] of one run.
type run func()

// Unlock ends the run. The instance remains the job's owner.
func (end run) Unlock(context.Context) error {
	end()
	return nil
}
