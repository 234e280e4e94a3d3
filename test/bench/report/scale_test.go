package report

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/bench"
)

const (
	renewedTTL = 3 * time.Minute

	// heldFor is how long the locks are watched, once each has been renewed.
	heldFor = time.Minute
)

//go:embed renewal.tmpl
var renewalTemplate string

// BenchmarkRenewal regenerates only the section on renewal.
func BenchmarkRenewal(b *testing.B) { writeSection(b, renewalSection(b)) }

func renewalSection(b *testing.B) string {
	rows := renewed(b)
	if b.Failed() {
		b.FailNow()
	}
	return render(b, renewalTemplate, map[string]any{"Rows": rows})
}

// renewed has one process keep many locks.
func renewed(b *testing.B) (rows table) {
	for _, n := range []int{10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint("renewed-", n), func(b *testing.B) {
			q := bench.Start(b, 0) // the buffers of idle clients would shrink, and hide the memory of the locks
			heap, memory := bench.Heap(), ofServers(b, q, "used_memory")
			locks := bench.TakeMany(b, n, func(resource string) (*redlock.Lock, error) {
				return take(b.Context(), q.Manager, resource)
			})
			time.Sleep(renewedTTL / 3) // the first renewals are spread over this time
			ours, theirs := cpuTime(), ofServers(b, q, "used_cpu_user", "used_cpu_sys")
			perSecond := renewalsPerSecond(b, q)
			ours, theirs = cpuTime()-ours, ofServers(b, q, "used_cpu_user", "used_cpu_sys")-theirs
			heap, memory = bench.Heap()-heap, ofServers(b, q, "used_memory")-memory
			mean, percent := bench.Mean(perSecond), 100/heldFor.Seconds()
			rows.add(n, "%d | %.2f | %.0f%% | %d | %.0f%% | %.0f", bench.Lost(locks),
				float64(slices.Max(perSecond))/mean, ours.Seconds()*percent, heap/n, theirs*percent, memory/float64(n*bench.Nodes))
			b.Log(rows[len(rows)-1])
		})
	}
	return rows
}

// renewalsPerSecond counts what a server is sent in each second of heldFor.
func renewalsPerSecond(b *testing.B, q *bench.Quorum) (perSecond []int) {
	last, ticks := bench.Calls(b, q.Servers[0], "evalsha"), time.Tick(time.Second)
	for range int(heldFor.Seconds()) {
		<-ticks
		now := bench.Calls(b, q.Servers[0], "evalsha")
		perSecond, last = append(perSecond, now-last), now
	}
	return perSecond
}

// ofServers is the sum of some fields of INFO, over all servers.
func ofServers(b *testing.B, q *bench.Quorum, fields ...string) (sum float64) {
	for _, s := range q.Servers {
		text, err := s.Client.Info(b.Context()).Result()
		if err != nil {
			b.Fatal(err)
		}
		for line := range strings.FieldsSeq(text) {
			if name, value, _ := strings.Cut(line, ":"); slices.Contains(fields, name) {
				n, _ := strconv.ParseFloat(value, 64)
				sum += n
			}
		}
	}
	return sum
}

// take repeats a try that found no quorum: servers whose tables of keys grow, all at once,
// can be silent for a moment.
func take(ctx context.Context, m *redlock.Manager, resource string) (*redlock.Lock, error) {
	for {
		lock, err := m.Lock(ctx, resource, redlock.WithTTL(renewedTTL), redlock.WithAutoRenew())
		if !errors.Is(err, redlock.ErrNoQuorum) {
			return lock, err
		}
	}
}

// cpuTime is what this process has used.
func cpuTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used)
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
