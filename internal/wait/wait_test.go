package wait

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/settings"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
)

var errTaken = errors.New("taken")

// A process is a room on one in-memory server, with the simplest possible lock as its Acquirer.
type process struct {
	*Room
	server *fakeredis.Node
	turn   *Turn
}

func newProcess(t *testing.T, net *fakeredis.Net, server *fakeredis.Node, owner string) *process {
	n := node.New(node.Config{
		Settings:     settings.Node{Host: "10.0.0.1", Port: 6379, Dialer: net.DialContext, ConnectTimeout: time.Second},
		ReplyTimeout: time.Second,
		Registry:     node.NewRegistry(),
		Log:          func(slog.Level, string, ...any) {},
		OnHealth:     func(error, time.Duration) {},
		OnReturn:     func() {},
	})
	t.Cleanup(n.Close)
	return &process{server: server, Room: NewRoom(t.Context(), Config{
		Nodes: []*node.Node{n}, Owner: owner, RetryDelayMin: time.Minute, RetryDelayMax: time.Minute, Timeout: time.Second,
	})}
}

func (p *process) Acquire(_ context.Context, a Attempt) Outcome {
	if p.server.Do("SET", "a", rand.Text(), "NX") != "+OK\r\n" {
		return Outcome{Verdict: Taken, Err: errTaken}
	}
	p.turn = a.Turn
	return Outcome{Verdict: Acquired}
}

func (p *process) HeldHere() bool { return false }

func (p *process) release() {
	p.server.Do("DEL", "a")
	p.server.Do("PUBLISH", "redlock:released:0:a", "")
	if h := p.turn.Handoff(); h != nil {
		p.cfg.Nodes[0].Send(h.Call())
	}
	p.Ended("a", p.turn)
}

func (p *process) wait(ctx context.Context) Result {
	return p.Wait(ctx, Request{Acquirer: p, Key: "a", TTL: time.Minute})
}

// Processes are served in order, one that gives up is skipped, and nothing remains afterwards.
func TestRoom_Order(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := fakeredis.NewNet()
		server := net.Start(t, "10.0.0.1:6379")
		holder := newProcess(t, net, server, "holder")
		if result := holder.wait(t.Context()); !result.Acquired || result.Waited {
			t.Fatalf("Wait = %+v, want the lock at once", result)
		}
		all := []*process{holder}
		served := make(chan string, 4)
		for i := range cap(served) {
			p := newProcess(t, net, server, fmt.Sprint(i))
			all = append(all, p)
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration([]int{9, 1, 9, 9}[i])*time.Second)
			defer cancel()
			go func() {
				if p.wait(ctx).Acquired {
					served <- p.cfg.Owner
					p.release()
				}
			}()
			faketime.Advance(time.Millisecond)
		}
		faketime.Advance(2 * time.Second)
		want := []string{"0", "2", "3"}
		if owners, total := holder.Waiters(t.Context(), "a"); !slices.Equal(owners, want) || total != len(want) {
			t.Errorf("Waiters = %q, %d; want %q", owners, total, want)
		}
		holder.release()
		if got := []string{<-served, <-served, <-served}; !slices.Equal(got, want) {
			t.Errorf("served %q, want %q", got, want)
		}
		faketime.Advance(2 * lineLinger)
		for _, p := range all {
			if len(p.lines) > 0 || len(p.listeners) > 0 || len(server.Keys()) > 0 {
				t.Errorf("%s keeps %v and %v, and the server %q", p.cfg.Owner, p.lines, p.listeners, server.Keys())
			}
		}
	})
}

// Attempts that events bring forward use up no time, and those that are left out do.
func TestSchedule_End(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		s := newSchedule(new(Config), &Request{Attempts: 4, Backoff: func(n int) time.Duration {
			return time.Duration(n) * time.Second
		}}, start)
		s.fail(Outcome{Verdict: Taken})
		s.skip()
		for range 5 {
			s.fail(Outcome{Verdict: Taken})
		}
		if got := s.end.Sub(start); !s.spent() || got != 6*time.Second {
			t.Errorf("spent = %t and end = %v, want true and 6s", s.spent(), got)
		}
	})
}

// Pauses that no outsider uses take a tenth of the time at most, and grow until a poller can use one.
func TestOutsiders_Budget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o outsiders
		var paused, longest time.Duration
		start := time.Now()
		for time.Since(start) < time.Minute {
			o.released()
			o.counted(1, true)
			paused += o.pause
			longest = max(longest, o.pause)
			faketime.Advance(o.pause)
			o.attempted(Outcome{Verdict: Acquired}, causeOffer)
			faketime.Advance(time.Millisecond)
		}
		if paused > time.Minute/10+maxPause || longest != maxPause {
			t.Errorf("paused for %v of a minute, and for %v at a time", paused, longest)
		}
	})
}

// A message fires once with a majority of its copies, and after a delay with fewer.
func TestEvent_Copies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRoom(t.Context(), Config{Nodes: make([]*node.Node, 3)})
		var e event
		var fired []bool
		for _, senders := range [][]int{{0, 1, 2}, {1}, {2, 0}} {
			r.mu.Lock()
			for _, sender := range senders {
				e.add(r, sender, func(majority bool) { fired = append(fired, majority) })
			}
			r.mu.Unlock()
			faketime.Advance(stragglerWait)
		}
		if want := []bool{true, false, true}; !slices.Equal(fired, want) {
			t.Errorf("fired %v, want %v", fired, want)
		}
	})
}
