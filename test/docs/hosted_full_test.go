//go:build full

package docs_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Each choice of "One hosted primary" in docs/deployment.md does what its row says, at the real times.
//
// The test runs alone, because the managers have their default timeouts.
func TestHosted_Failover(t *testing.T) {
	var choices []string
	for _, row := range pages.Rows(t, root, "If", "Use", "A renewed lock in a failover") {
		choices = append(choices, "{"+strings.Join(pages.Spans(row[1]), ", ")+"}")
	}
	require.Equal(t, "the number of choices", len(choices), 3)
	defaults, longTTL, guard := choices[0], choices[1], choices[2]

	var cases sync.WaitGroup // they mostly wait, so all run at once, whatever -parallel says
	defer cases.Wait()
	for _, c := range []struct {
		settings   string
		replicated bool
		outage     time.Duration
		check      func(*hostedPrimary)
	}{
		{defaults, true, 2 * time.Second, (*hostedPrimary).requireSurvival},
		{defaults, true, 15 * time.Second, (*hostedPrimary).requireExpiry},
		{defaults, false, 0, (*hostedPrimary).requireLoss},
		{defaults, false, 0, (*hostedPrimary).requireSecondHolder},
		{longTTL, true, 30 * time.Second, (*hostedPrimary).requireSurvival},
		{longTTL, false, 0, (*hostedPrimary).requireLoss},
		{guard, true, 0, (*hostedPrimary).requireQuarantine},
		{guard, true, 30 * time.Second, (*hostedPrimary).requireQuarantine},
		{guard, false, 0, (*hostedPrimary).requireQuarantine},
	} {
		for via, node := range accesses {
			name := fmt.Sprintf("%s/replicated=%t/%v/%s", c.settings, c.replicated, c.outage, via)
			cases.Go(func() {
				t.Run(name, func(t *testing.T) {
					h := startHostedPrimary(t, decodeConfig(t, c.settings), node)
					if !c.replicated {
						h.stopReplication()
					}
					h.acquire()
					require.Eventually(t, func() error { return h.rival.Ping(t.Context()) })
					if c.replicated {
						h.awaitReplication()
					}
					h.crash()
					job := h.triggerJob()
					h.outage = c.outage
					time.Sleep(h.outage)
					h.promote()
					c.check(h)
					require.NoError(t, require.Receive(t, "the job's result", job))
				})
			})
		}
	}
}

// As the section warns, the guard does not stop an old primary that keeps its connections.
func TestHosted_OldPrimary(t *testing.T) {
	t.Parallel()
	h := startHostedPrimary(t, redlock.Config{RestartGuard: 10 * time.Second}, uriNode)
	h.acquire()
	h.awaitReplication()
	h.promote()
	h.rivalAcquires() // its first connection leads to the new primary
	require.NoError(t, h.lock.Extend(t.Context(), 0))
}

// As the section warns, replicas=1 stops locking after a failover.
func TestHosted_RequiredReplica(t *testing.T) {
	t.Parallel()
	h := startHostedPrimary(t, redlock.Config{}, uriNode)
	h.holder = h.connect(uriNode(t, "redis://"+h.endpoint.Addr+"?replicas=1"))
	h.acquire()
	h.crash()
	h.promote()
	require.Eventually(t, func() error {
		_, err := h.holder.TryLock(t.Context(), rand.Text())
		require.ErrorIs(t, err, redlock.ErrNoQuorum)
		if strings.Contains(err.Error(), "the replicas did not acknowledge") {
			return nil
		}
		return err
	})
}

// A hostedPrimary is a primary and a replica without persistence, behind one endpoint, and two processes that use it.
type hostedPrimary struct {
	t                *testing.T
	cfg              redlock.Config
	primary, replica *servers.Server
	endpoint         *proxy.Relay
	holderRoute      *proxy.Proxy // leads to the endpoint, and lets the rival reach the new primary first
	holder, rival    *redlock.Manager
	lock             *redlock.Lock // the holder's
	outage           time.Duration // between the crash and the promotion
	promotedAt       time.Time
}

func startHostedPrimary(t *testing.T, cfg redlock.Config, node nodeAt) *hostedPrimary {
	h := &hostedPrimary{t: t, cfg: cfg}
	options := servers.Options{Config: []string{"repl-diskless-sync no"}}
	h.primary = servers.Start(t, servers.Installed, options)
	h.replica = h.primary.StartReplica(t, h.primary.Port, options)
	h.endpoint = proxy.StartRelay(t, h.primary.Addr, 0)
	h.holderRoute = proxy.Start(t, h.endpoint.Addr)
	h.holder = h.connect(node(t, "redis://"+h.holderRoute.Addr))
	h.rival = h.connect(node(t, "redis://"+h.endpoint.Addr))
	if cfg.RestartGuard > 0 {
		servers.Admit(t, h.holder)
	}
	return h
}

func (h *hostedPrimary) connect(node redlock.Node) *redlock.Manager {
	cfg := h.cfg
	cfg.Nodes = []redlock.Node{node}
	m, err := redlock.New(cfg)
	require.NoError(h.t, err)
	h.t.Cleanup(func() { m.Close(context.Background()) })
	return m
}

// awaitReplication returns when the replica has all earlier writes.
func (h *hostedPrimary) awaitReplication() {
	ctx := h.t.Context()
	require.NoError(h.t, h.primary.Client.Set(ctx, "last write", 1, 0).Err())
	require.Eventually(h.t, func() error { return h.replica.Client.Get(ctx, "last write").Err() })
}

// stopReplication leaves the replica with all earlier writes, such as the guard's record, but without any later one.
func (h *hostedPrimary) stopReplication() {
	h.awaitReplication()
	require.NoError(h.t, runCommand(h.t, h.primary, "ACL SETUSER default -psync -sync").Err())
	require.NoError(h.t, runCommand(h.t, h.primary, "CLIENT KILL TYPE replica").Err())
}

func (h *hostedPrimary) acquire() {
	var err error
	h.lock, err = h.holder.Lock(h.t.Context(), "import", redlock.WithAutoRenew(), redlock.WithWait(require.Deadline))
	require.NoError(h.t, err)
}

func (h *hostedPrimary) crash() {
	h.holderRoute.Down()
	h.primary.Kill(h.t)
}

func (h *hostedPrimary) promote() {
	h.promotedAt = time.Now()
	h.replica.Promote(h.t)
	h.endpoint.LeadTo(h.replica.Addr)
}

// triggerJob calls a job with the default wait. The result is nil if it has run.
func (h *hostedPrimary) triggerJob() <-chan error {
	result := make(chan error, 1)
	go func() {
		job := recipes.Job{Manager: h.rival, Name: "report", Period: time.Minute}
		ran, err := job.RunAt(h.t.Context(), time.Now(), noWork) // unlike cron, the test can start late in a period
		if !ran {
			err = fmt.Errorf("the job has missed its run: %w", err)
		}
		result <- err
	}()
	return result
}

func (h *hostedPrimary) rivalAcquires() {
	_, err := h.rival.Lock(h.t.Context(), h.lock.Resource(), redlock.WithWait(require.Deadline))
	require.NoError(h.t, err)
}

// requireSurvival requires that the lock is renewed on the new primary, and excludes the rival there.
func (h *hostedPrimary) requireSurvival() {
	// This crash follows the acquisition at once. One just before a renewal would leave the lock less time.
	if ttl := h.lock.TTL(); ttl <= 2*h.outage {
		h.t.Fatalf("TTL = %v, want more than twice the outage of %v", ttl, h.outage)
	}
	until := h.lock.Until()
	h.holderRoute.Up(h.t)
	require.Eventually(h.t, func() error {
		require.NoError(h.t, h.lock.Err())
		if !h.lock.Until().After(until) {
			return fmt.Errorf("%v is not renewed", h.lock)
		}
		return h.rival.Ping(h.t.Context())
	})
	_, err := h.rival.TryLock(h.t.Context(), h.lock.Resource())
	require.ErrorIs(h.t, err, redlock.ErrTaken)
}

func (h *hostedPrimary) requireExpiry() {
	require.ErrorIs(h.t, h.lock.Err(), redlock.ErrExpired)
	h.rivalAcquires()
}

// requireLoss requires that the lock has ended by the time that the rival gets it.
func (h *hostedPrimary) requireLoss() {
	h.holderRoute.Up(h.t)
	h.rivalAcquires()
	require.ErrorIs(h.t, h.lock.Err(), redlock.ErrLost)
}

// requireSecondHolder requires two holders if the first is cut off throughout the grace period. It finds out later.
func (h *hostedPrimary) requireSecondHolder() {
	h.rivalAcquires()
	require.NoError(h.t, h.lock.Err())
	h.holderRoute.Up(h.t)
	select {
	case <-h.lock.Done():
	case <-time.After(h.lock.TTL()):
	}
	require.ErrorIs(h.t, h.lock.Err(), redlock.ErrLost)
}

// requireQuarantine requires that locking resumes only after the guard, when the first lock has ended.
func (h *hostedPrimary) requireQuarantine() {
	h.holderRoute.Up(h.t)
	h.rivalAcquires()
	require.ErrorIs(h.t, h.lock.Err(), redlock.ErrNotHeld)
	require.Between(h.t, "the time until locking resumes", time.Since(h.promotedAt), h.cfg.RestartGuard, require.Deadline)
}
