package bench

import (
	"cmp"
	"context"
	"math/rand/v2"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The conditions of a [Crowd].
const (
	CrowdRounds   = 3 // of which each published figure is the median
	CrowdHold     = 2 * time.Millisecond
	CrowdDistance = 4 * time.Millisecond // the extra round-trip time of the distant half
	CrowdWarmUp   = 1500 * time.Millisecond
	CrowdTime     = 3 * time.Second
)

// A Crowd is a number of clients, each with its own connections, that contend for one resource.
type Crowd struct {
	Library Library
	Clients int
	Callers int // per client; 0 means 1
	Nodes   int
	Distant bool // every other client is CrowdDistance farther away
	Hold    time.Duration
	Varied  bool // each hold lasts from half to one and a half times Hold, so that they do not end in waves
	Permits int  // the most holders at once; 0 for a lock
}

// CrowdResult describes the time after the warm-up.
type CrowdResult struct {
	PerSecond   float64
	Requests    float64       // per acquisition and server
	ServerTime  time.Duration // in scripts, per acquisition and server
	LongestWait time.Duration // including the waits that had not ended
	InUse       float64       // the part of the time for which the lock, or the average permit, was held
}

// MedianResult returns the median of each figure.
func MedianResult(all []CrowdResult) CrowdResult {
	return CrowdResult{
		PerSecond:   MedianOf(all, func(r CrowdResult) float64 { return r.PerSecond }),
		Requests:    MedianOf(all, func(r CrowdResult) float64 { return r.Requests }),
		ServerTime:  MedianOf(all, func(r CrowdResult) time.Duration { return r.ServerTime }),
		LongestWait: MedianOf(all, func(r CrowdResult) time.Duration { return r.LongestWait }),
		InUse:       MedianOf(all, func(r CrowdResult) float64 { return r.InUse }),
	}
}

// Measure starts servers, on which each caller acquires the resource in a loop.
func (c Crowd) Measure(tb testing.TB) CrowdResult {
	tb.Helper()
	return c.start(tb).measure()
}

// start starts the servers and opens the clients.
func (c Crowd) start(tb testing.TB) *crowdRun {
	tb.Helper()
	var near, far []string
	all := SetUp{Nodes: c.Nodes}.Start(tb, 0).Servers
	for _, s := range all {
		near = append(near, s.Addr)
		if c.Distant {
			far = append(far, proxy.StartRelay(tb, s.Addr, CrowdDistance).Addr)
		}
	}
	run := &crowdRun{Crowd: c, tb: tb, server: all[0]}
	for i := range c.Clients {
		addrs := near
		if c.Distant && i%2 == 1 {
			addrs = far
		}
		run.takes = append(run.takes, c.Library(tb, addrs, run.requests.dial))
	}
	return run
}

type crowdRun struct {
	Crowd
	tb           testing.TB
	server       *servers.Server
	takes        []Take // by client
	requests     requestCounter
	acquisitions atomic.Int64
	holders      atomic.Int64

	mu     sync.Mutex // guards the fields below
	from   time.Time  // the end of the warm-up
	before int64      // the acquisitions until then
	result CrowdResult
}

func (r *crowdRun) measure() CrowdResult {
	ctx, stop := context.WithCancel(r.tb.Context())
	defer stop()
	var callers sync.WaitGroup
	for _, take := range r.takes {
		for range max(r.Callers, 1) {
			callers.Go(func() {
				time.Sleep(rand.N(RedislockRetry)) // so that pollers are not in step
				r.loop(ctx, take)
			})
		}
	}
	time.Sleep(CrowdWarmUp)
	requests, serverTime := r.requests.Load(), r.serverTime()
	r.mu.Lock()
	r.from = time.Now()
	r.before = r.acquisitions.Load()
	r.mu.Unlock()
	time.Sleep(CrowdTime)
	acquisitions := float64(r.acquisitions.Load() - r.before)
	requests = r.requests.Load() - requests
	took := time.Since(r.from)
	r.result.ServerTime = time.Duration(float64(r.serverTime()-serverTime) / acquisitions)
	stop()
	callers.Wait()
	r.result.PerSecond = cmp.Or(r.result.PerSecond, acquisitions/took.Seconds())
	r.result.Requests = float64(requests) / acquisitions / float64(r.Nodes)
	return r.result
}

var scriptTime = regexp.MustCompile(`cmdstat_evalsha:calls=\d+,usec=(\d+)`)

// serverTime returns how long the first server has run scripts.
func (r *crowdRun) serverTime() time.Duration {
	stats, err := r.server.Client.Info(r.tb.Context(), "commandstats").Result()
	require.NoError(r.tb, err)
	var micros int
	if found := scriptTime.FindStringSubmatch(stats); found != nil {
		micros, _ = strconv.Atoi(found[1])
	}
	return time.Duration(micros) * time.Microsecond
}

func (r *crowdRun) loop(ctx context.Context, take Take) {
	for ctx.Err() == nil {
		asked := time.Now()
		release, err := take(ctx, "crowded")
		r.noteWait(asked)
		if err != nil {
			r.fail(ctx, "acquire", err)
			return
		}
		r.noteAcquisition(ctx)
		acquired := time.Now()
		r.hold(ctx)
		r.noteHold(acquired)
		if err := release(context.Background()); err != nil {
			r.fail(ctx, "release", err)
			return
		}
	}
}

// hold does the work under a lock that was acquired with ctx, and checks the number of holders.
func (r *crowdRun) hold(ctx context.Context) {
	defer r.holders.Add(-1)
	if holders := r.holders.Add(1); holders > int64(max(r.Permits, 1)) && ctx.Err() == nil {
		r.tb.Errorf("%d holders at once", holders)
	}
	d := r.Hold
	if r.Varied {
		d = r.Hold/2 + rand.N(r.Hold)
	}
	time.Sleep(d)
}

// fail reports an error, unless the end of the run has caused it.
func (r *crowdRun) fail(ctx context.Context, op string, err error) {
	if ctx.Err() == nil {
		r.tb.Errorf("%s: %v", op, err)
	}
}

// noteAcquisition updates the throughput of a lock whenever each client could have had another turn. A
// queue serves the distant clients in a row, so the part of a cycle would not be a fair sample.
func (r *crowdRun) noteAcquisition(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.acquisitions.Add(1) - r.before
	if !r.from.IsZero() && ctx.Err() == nil && r.Permits == 0 && n%int64(r.Clients) == 0 {
		r.result.PerSecond = float64(n) / time.Since(r.from).Seconds()
	}
}

// noteHold counts the part of a hold that falls into the measured time.
func (r *crowdRun) noteHold(acquired time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.from.IsZero() {
		return
	}
	held := min(time.Since(r.from), CrowdTime) - max(acquired.Sub(r.from), 0)
	r.result.InUse += max(held, 0).Seconds() / CrowdTime.Seconds() / float64(max(r.Permits, 1))
}

func (r *crowdRun) noteWait(asked time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.from.IsZero() {
		return
	}
	r.result.LongestWait = max(r.result.LongestWait, min(time.Since(asked), time.Since(r.from)))
}
