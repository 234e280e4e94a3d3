package redlock_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// A dead or silent minority delays no call.
func TestQuorum_FailedMinority(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 5, redlock.Config{}, map[string]func(*fakeredis.Node){
		"killed": (*fakeredis.Node).Kill, "paused": (*fakeredis.Node).Pause,
		"cut off": func(node *fakeredis.Node) { node.Blackhole(true) },
	}, func(t *testing.T, r *rig.Rig, fault func(*fakeredis.Node)) {
		r.Connect()
		rig.Each(r.Nodes[:2], fault)
		start := time.Now()
		for range 20 {
			lock := r.MustLock(r.Manager, "a")
			r.MustExtend(lock, time.Minute)
			requirelock.Locked(t, r.Manager, "a", true)
			r.MustUnlock(lock)
		}
		require.Equal(t, "elapsed time", time.Since(start), 0)
	})
}

// Without a majority, every call fails within NodeTimeout and names the failed nodes.
func TestQuorum_FailedMajority(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 5, redlock.Config{NodeTimeout: 100 * time.Millisecond}, func(t *testing.T, r *rig.Rig) {
		lock := r.MustLock(r.Manager, "held")
		rig.Each(r.Nodes[:3], (*fakeredis.Node).Pause)
		for _, c := range []struct {
			name string
			call func() error
		}{
			{"TryLock", func() error { _, err := r.TryLock(t.Context(), "a"); return err }},
			{"Extend", func() error { return lock.Extend(t.Context(), 0) }},
			{"IsLocked", func() error { _, err := r.IsLocked(t.Context(), "held"); return err }},
			{"IsHeld", func() error { _, err := lock.IsHeld(t.Context()); return err }},
			{"Unlock", func() error { return lock.Unlock(t.Context()) }},
		} {
			start := time.Now()
			err := c.call()
			if !errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s = %v, want ErrNoQuorum and no context error", c.name, err)
			}
			require.Between(t, "duration of "+c.name, time.Since(start), 0, 100*time.Millisecond)
			var votes *redlock.QuorumError
			if !errors.As(err, &votes) || votes.Failed != 3 || votes.Total != 5 || strings.Count(err.Error(), ":6379") != 3 {
				t.Errorf("%s = %v, want a QuorumError that names 3 failed nodes of 5", c.name, err)
			}
		}
	})
}

// Every call waits for a slow node whose vote decides it, and dials one that has just returned.
func TestRound_DecidingVote(t *testing.T) {
	t.Parallel()
	calls := map[string]rig.Call{
		"Extend":   func(r *rig.Rig, l *redlock.Lock) error { return l.Extend(r.T.Context(), 0) },
		"IsHeld":   func(r *rig.Rig, l *redlock.Lock) error { _, err := l.IsHeld(r.T.Context()); return err },
		"IsLocked": func(r *rig.Rig, _ *redlock.Lock) error { _, err := r.IsLocked(r.T.Context(), "a"); return err },
		"Resume": func(r *rig.Rig, l *redlock.Lock) error {
			require.NoError(r.T, l.Detach())
			_, err := r.Resume(r.T.Context(), "a", l.Token())
			return err
		},
		"Lock": func(r *rig.Rig, _ *redlock.Lock) error {
			r.Nodes[2].Set("b", "an orphan", time.Minute)
			_, err := r.Lock(r.T.Context(), "b", redlock.WithWait(rig.MaxGrace+time.Second))
			return err
		},
	}
	for name, fault := range map[string]func(*fakeredis.Node){
		"slow": func(n *fakeredis.Node) { n.SetDelay(0, 350*time.Millisecond) },
		"just back": func(n *fakeredis.Node) {
			n.Kill()
			faketime.Advance(time.Millisecond)
			n.Start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.ForEachCase(t, 3, redlock.Config{}, calls, func(t *testing.T, r *rig.Rig, call rig.Call) {
				lock := r.MustLock(r.Manager, "a")
				r.Nodes[2].FlushAll()
				fault(r.Nodes[1])
				require.NoError(t, call(r, lock))
			})
		})
	}
}

// A slowWriter is a connection on which it takes a millisecond to write a SET.
type slowWriter struct{ net.Conn }

func (c slowWriter) Write(data []byte) (int, error) {
	if bytes.Contains(data, []byte("\r\nSET\r\n")) {
		faketime.Sleep(time.Millisecond)
	}
	return c.Conn.Write(data)
}

// A lone attempt writes to all nodes in parallel.
func TestQuorum_ParallelSends(t *testing.T) {
	t.Parallel()
	rig.Bubble(t, 5, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := r.Net.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return slowWriter{conn}, nil
		}
		var cfg redlock.Config
		for i := range r.Nodes {
			cfg.Nodes = append(cfg.Nodes, redlock.Node{Host: rig.NodeHost(i), Dialer: dial})
		}
		m := r.NewManager(cfg)
		r.SetRoundTrip(rig.RTT)
		require.NoError(t, m.Ping(t.Context()))
		require.NoError(t, m.Ping(t.Context())) // a single reply leaves the connections idle
		start := time.Now()
		r.MustLock(m, "a")
		require.Equal(t, "elapsed time", time.Since(start), time.Millisecond+rig.RTT)
	})
}
