//go:build full

package monitoring_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// The alerts of alerts.yml and of the guide.
const (
	lockLost    = "RedlockLockLost"
	noQuorum    = "RedlockNoQuorum"
	nodeDown    = "RedlockNodeDown"
	nodeRejects = "RedlockNodeRejectsCommands"
	jobFailing  = "RedlockJobFailing"
	jobOverdue  = "RedlockJobOverdue"
	noLeader    = "SchedulerHasNoLeader"
)

// awaitAlerts waits until exactly the given alerts are active, which means pending or firing. It returns their rules.
func (p *prometheus) awaitAlerts(want ...string) (active []rule) {
	p.t.Helper()
	require.Eventually(p.t, func() error {
		active = slices.DeleteFunc(p.rules(), func(r rule) bool { return r.State == "inactive" })
		var names []string
		for _, r := range active {
			names = append(names, r.Name)
		}
		if !slices.Equal(slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("active alerts = %q, want %q", names, want)
		}
		return nil
	})
	return active
}

// A healthy service causes no alert, even with contention and with callers that give up.
func TestAlerts_Healthy(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.work()
	p := startPrometheus(t, s)
	p.awaitScrape()
	s.contend()
	p.awaitScrape()
	p.awaitAlerts() // an alert on a counter would last for minutes
	p.await(`redlock_acquire_duration_seconds_count{redlock_outcome="taken"}`, 1, math.Inf(1))
	for _, title := range []string{lostTile, noQuorumTile, downTile, rejectingTile} {
		p.await(queryOf(t, title), 0, 0)
	}
}

// The first incident of each kind activates its alerts and no other, and shows on the dashboard.
func TestAlerts_FirstIncident(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		incident       func(*service)
		alerts, panels []string
	}{
		"lost lock":      {(*service).loseLock, []string{lockLost}, []string{lostTile}},
		"rejecting node": {func(s *service) { s.fillMemory(1) }, []string{nodeRejects}, []string{rejectingTile}},
		"short outage":   {func(s *service) { s.fillMemory(2) }, []string{noQuorum, nodeRejects}, []string{noQuorumTile}},
		"dead node": {
			func(s *service) { s.servers[0].Kill(s.t) }, []string{nodeDown}, []string{downTile, transitionsPanel},
		},
		"failed job":   {(*service).failJob, []string{jobFailing}, []string{failuresPanel}},
		"no leader":    {func(s *service) { s.stopLeading() }, []string{noLeader}, nil},
		"dead process": {func(s *service) { s.endpoint.Close() }, []string{noLeader}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startService(t)
			s.work()
			p := startPrometheus(t, s)
			p.await("count(redlock_node_rejections_total)", 3, 3)
			p.awaitAlerts()

			c.incident(s)
			for _, r := range p.awaitAlerts(c.alerts...) {
				if summary := r.Alerts[0].Annotations["summary"]; strings.Contains(summary, "  ") {
					t.Errorf("summary = %q, want a value for each label", summary)
				}
			}
			for _, title := range c.panels {
				p.await(queryOf(t, title), 1, math.Inf(1))
			}
		})
	}
}

// A process that has not acquired a lock has no leader, but its new job is not overdue. The loss of its very first
// lock is an increase, although no scrape has seen that lock.
func TestAlerts_NewProcess(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.observeJob(time.Hour)
	p := startPrometheus(t, s)
	p.awaitScrape()
	p.awaitAlerts(noLeader)
	s.loseLock()
	p.awaitAlerts(noLeader, lockLost)
	p.await(queryOf(t, lostTile), 1, math.Inf(1))
}

// Incidents before the first scrape are found, although no counter increases. So is a job that has stopped.
func TestAlerts_BeforeFirstScrape(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.lead()
	s.runJob(nil)
	s.observeJob(time.Second)
	s.loseLock()
	s.fillMemory(2)
	p := startPrometheus(t, s)
	p.awaitScrape()
	p.awaitAlerts(lockLost, noQuorum, nodeRejects, jobOverdue)
	p.await(queryOf(t, rejectingTile), 2, 2)
}

// Each rule has a severity and a summary, and those of alerts.yml link to a section of the manual.
func TestAlerts_Annotations(t *testing.T) {
	t.Parallel()
	const page = "docs/troubleshooting.md"
	sections := pages.Page{Text: readFile(t, page)}.Anchors()
	for _, r := range startPrometheus(t, startService(t)).rules() {
		severity := "critical"
		if r.Name == nodeRejects || r.Name == jobFailing {
			severity = "warning"
		}
		require.Equal(t, "severity of "+r.Name, r.Labels["severity"], severity)
		require.Equal(t, r.Name+" has a summary", r.Annotations["summary"] != "", true)
		link := r.Annotations["runbook_url"]
		_, section, _ := strings.Cut(link, "/"+page+"#")
		if strings.HasPrefix(r.Name, "Redlock") && !slices.Contains(sections, section) {
			t.Errorf("%s links to %q, want a section of %s", r.Name, link, page)
		}
	}
}
