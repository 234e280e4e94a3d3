package gocronredlock_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/jonboulle/clockwork"

	"github.com/redlock-go/redlock/gocronredlock"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A fleet is a set of schedulers on three nodes, in fake time. It fails the test if runs overlap.
type fleet struct {
	t          *testing.T
	q          *redlocktest.Quorum
	elected    bool
	name       string               // of new Electors
	jobOptions []gocron.JobOption   // of new jobs
	attempts   int                  // Config.Attempts of new instances
	lockOpts   []redlock.LockOption // of new instances
	epoch      time.Time
	options    []gocron.SchedulerOption // of new instances
	requests   atomic.Int64             // to all nodes, except for the heartbeats of a holder

	mu      sync.Mutex                 // guards the fields below
	starts  map[string][]time.Duration // by job, since epoch
	running map[string]bool
}

func newFleet(t *testing.T) *fleet {
	return &fleet{
		t: t, q: redlocktest.New(t, 3), name: "app", epoch: time.Now(),
		starts: map[string][]time.Duration{}, running: map[string]bool{},
	}
}

// withElectors runs test with Electors.
func withElectors(t *testing.T, test func(*fleet)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.elected = true
		test(f)
	})
}

// withBoth runs test with Lockers and with Electors.
func withBoth(t *testing.T, test func(*fleet)) {
	for _, kind := range []string{"Locker", "Elector"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				f.elected = kind == "Elector"
				test(f)
			})
		})
	}
}

func (f *fleet) advanceTo(second float64) {
	time.Sleep(time.Until(f.epoch.Add(time.Duration(second * float64(time.Second))))) //nolint:forbidigo // fake time
}

func (f *fleet) wantStarts(job string, seconds ...int) {
	f.t.Helper()
	var got []int
	for _, start := range f.startsOf(job) {
		got = append(got, int(start.Seconds()))
	}
	if !slices.Equal(got, seconds) {
		f.t.Fatalf("%s started at %v, want %v", job, got, seconds)
	}
}

func (f *fleet) startsOf(job string) []time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.starts[job])
}

func (f *fleet) record(job string, work func()) {
	f.mu.Lock()
	if f.running[job] {
		f.t.Errorf("%s overlaps at %v", job, time.Since(f.epoch))
	}
	f.running[job] = true
	f.starts[job] = append(f.starts[job], time.Since(f.epoch))
	f.mu.Unlock()
	work()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running[job] = false
}

// An instance is a running scheduler with its own Manager.
type instance struct {
	f           *fleet
	m           *redlock.Manager
	s           gocron.Scheduler
	partitioned atomic.Bool  // to the nodes, this looks like a crash
	dropMarks   atomic.Bool  // fails the requests that set a mark
	reports     atomic.Int64 // calls of OnError
	shutdown    func() error
	context     func(context.Context, string) (context.Context, context.CancelFunc)
}

// start waits for lag and starts an instance whose clock is behind by that much.
func (f *fleet) start(lag time.Duration) *instance {
	time.Sleep(lag) //nolint:forbidigo // fake time
	in := &instance{f: f}
	nodes := f.q.Nodes()
	for i, node := range nodes {
		nodes[i].Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := node.Dialer(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return lossyConn{conn, in}, nil
		}
	}
	var err error
	in.m, err = redlock.New(redlock.Config{Nodes: nodes, Attempts: f.attempts})
	require.NoError(f.t, err)
	in.s, err = gocron.NewScheduler(append([]gocron.SchedulerOption{
		in.adapter(),
		gocron.WithClock(lateClock{clockwork.NewRealClock(), lag}),
		gocron.WithGlobalJobOptions(gocron.WithTags("test")), // must not displace singleton mode
	}, f.options...)...)
	require.NoError(f.t, err)
	in.s.Start()
	f.t.Cleanup(func() {
		_ = in.shutdown()
		_ = in.m.Close(context.Background())
	})
	return in
}

func (in *instance) adapter() gocron.SchedulerOption {
	if in.f.elected {
		elector, err := gocronredlock.NewElector(in.m, in.f.name, in.f.lockOpts...)
		require.NoError(in.f.t, err)
		elector.OnError = func(error) { in.reports.Add(1) }
		in.shutdown = func() error { return elector.Shutdown(context.Background(), in.s) }
		in.context = func(ctx context.Context, _ string) (context.Context, context.CancelFunc) {
			return elector.Context(ctx)
		}
		return elector.Option()
	}
	locker, err := gocronredlock.NewLocker(in.m, in.f.lockOpts...)
	require.NoError(in.f.t, err)
	in.shutdown = sync.OnceValue(func() error { return in.s.Shutdown() })
	in.context = locker.Context
	return gocron.WithDistributedLocker(locker)
}

func (in *instance) wantReports(n int64) {
	in.f.t.Helper()
	if got := in.reports.Load(); got != n {
		in.f.t.Fatalf("OnError was called %d times, want %d", got, n)
	}
}

// add schedules a job that ignores a shutdown, but stops when its lock is lost.
func (in *instance) add(name string, when gocron.JobDefinition, length time.Duration) *instance {
	work := func() {
		ctx, cancel := in.context(in.f.t.Context(), name)
		defer cancel()
		if length <= 0 { // a timer that is already due can crash the race detector in a bubble (Go issue 78156)
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(length):
		}
	}
	options := append([]gocron.JobOption{gocron.WithName(name), gocron.WithTags(name)}, in.f.jobOptions...)
	_, err := in.s.NewJob(when, gocron.NewTask(in.f.record, name, work), options...)
	require.NoError(in.f.t, err)
	return in
}

type lateClock struct {
	clockwork.Clock
	lag time.Duration
}

func (c lateClock) Now() time.Time { return c.Clock.Now().Add(-c.lag) }

// AfterFunc fires slightly late, as real timers do. If no time has passed since a trigger was due,
// gocron's singleton mode can schedule that trigger again.
func (c lateClock) AfterFunc(d time.Duration, f func()) clockwork.Timer {
	return c.Clock.AfterFunc(d+time.Nanosecond, f)
}

type lossyConn struct {
	net.Conn
	in *instance
}

func (c lossyConn) Write(p []byte) (int, error) {
	setsMark := bytes.Contains(p, []byte("\ngocron ")) // the start of its token
	if setsMark && c.in.dropMarks.Load() {
		return 0, net.ErrClosed
	}
	if c.in.partitioned.Load() {
		return len(p), nil
	}
	requests := 1 + bytes.Count(p, []byte("\r\n*")) // a write can hold several
	heartbeats := bytes.Count(p, []byte("\nINFO\r")) + bytes.Count(p, []byte("\nHELLO\r"))
	c.in.f.requests.Add(int64(requests - heartbeats))
	return c.Conn.Write(p)
}

func everyMinute() gocron.JobDefinition { return gocron.CronJob("* * * * *", false) }

// pair schedules a job on two instances, and returns the one whose clock is two seconds ahead.
func (f *fleet) pair(length time.Duration) *instance {
	first := f.start(0).add("job", everyMinute(), length)
	f.start(2*time.Second).add("job", everyMinute(), length)
	return first
}

func everySecond() gocron.JobDefinition { return gocron.CronJob("* * * * * *", true) }

// daily is first due at the given second of the test, which is below 60.
func daily(second int) gocron.JobDefinition {
	return gocron.CronJob(fmt.Sprintf("CRON_TZ=UTC %d 0 0 * * *", second), true)
}

// wantSpacing checks that the runs of a job are between least and most apart, up to the present.
func (f *fleet) wantSpacing(job string, least, most time.Duration) {
	f.t.Helper()
	starts := f.startsOf(job)
	if len(starts) == 0 || time.Since(f.epoch)-starts[len(starts)-1] > most {
		f.t.Fatalf("%s has stopped: %v", job, starts)
	}
	for i := 1; i < len(starts); i++ {
		if gap := starts[i] - starts[i-1]; gap < least || gap > most {
			f.t.Fatalf("%s started at %v and then at %v, want %v to %v apart", job, starts[i-1], starts[i], least, most)
		}
	}
}

func (f *fleet) wantRuns(job string, n int) {
	f.t.Helper()
	if starts := f.startsOf(job); len(starts) != n {
		f.t.Fatalf("%s started at %v, want %d runs", job, starts, n)
	}
}

// runNow runs a job outside its schedule, and leaves that run out of the record.
func (f *fleet) runNow(in *instance, name string) {
	for _, job := range in.s.Jobs() {
		if job.Name() == name {
			require.NoError(f.t, job.RunNow())
		}
	}
	time.Sleep(100 * time.Millisecond) //nolint:forbidigo // fake time
	f.wantRuns(name, 1)
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.starts, name)
}

// stop shuts the instance down as a process does before it exits.
func (in *instance) stop() {
	in.f.t.Helper()
	require.NoError(in.f.t, in.shutdown())
	require.NoError(in.f.t, in.m.Close(in.f.t.Context()))
}
