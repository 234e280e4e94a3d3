package recipes

import (
	"cmp"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/jobmark"
)

// The default of Job.Retention is retainedPeriods, within these bounds.
const (
	retainedPeriods = 100
	minRetention    = time.Hour
	maxRetention    = 7 * 24 * time.Hour
)

// keyRetention is the default without a period, and the least for RunKey with a period of a day or more. It outlasts
// a month, which is a common key. The status of a job with a period lasts at least as long as such a key.
const keyRetention = 35 * 24 * time.Hour

// An identity names one run of a job, by a key or else by a time.
type identity struct {
	key     string
	start   time.Time // of the period, or the scheduled time without one; in UTC
	byClock bool      // Run has taken it from the clock, which its function may read too
}

// begin returns the run of id, which starts now.
func (id identity) begin(owner string) Run {
	name := strings.Clone(id.key) // the caller may reuse its memory
	return Run{
		ID: cmp.Or(name, id.start.Format(time.RFC3339Nano)), ScheduledAt: id.start,
		Owner: owner, StartedAt: time.Now(), State: Running,
	}
}

// markName returns the resource of a run's mark.
func (j Job) markName(id identity) string {
	name := j.Name + ":run:"
	switch {
	case id.key != "":
		return name + id.key
	case j.Period == 0:
		return name + id.start.Format(time.RFC3339Nano)
	}
	return name + id.start.Format(time.RFC3339Nano) + "/" + j.Period.String()
}

// series returns the runs of which a manager remembers the latest mark.
func (j Job) series(id identity) jobmark.Job {
	series := jobmark.Job{Name: j.Name + ":run:" + j.Period.String(), Kind: jobmark.Sporadic}
	if id.key != "" {
		series.Name = j.Name + ":run:key"
	}
	switch {
	case j.Period > 0:
		series.Kind = jobmark.Periodic
	case j.isMessage(id):
		series.Kind = jobmark.Message
	}
	return series
}

// isMessage reports whether a run is that of a message, as [Job.RunKey] defines it.
func (j Job) isMessage(id identity) bool {
	return id.key != "" && j.Period == 0 && strings.Contains(j.Name, id.key)
}

// markTTL returns the TTL for a mark that is set now, or an error if the run cannot be remembered.
func (j Job) markTTL(id identity) (time.Duration, error) {
	switch {
	case id.key != "" && j.Retention == 0 && j.Period >= 24*time.Hour:
		return max(keyRetention, 2*j.Period), nil
	case id.key != "":
		return j.retention(), checkUnit("Retention", j.Retention)
	}
	if err := checkUnit("Retention", j.Retention); err != nil && j.Period == 0 { // else the mark lasts for the period
		return 0, err
	}
	if time.Until(id.start) > j.retention() {
		return 0, invalid("scheduled", "%s is further ahead than the retention of %v",
			id.start.Format(time.RFC3339), j.retention())
	}
	left := time.Until(id.start.Add(j.Period).Add(j.retention()))
	if left <= 0 {
		return 0, invalid("scheduled", "%s is older than the retention of %v, so it may have run already",
			id.start.Format(time.RFC3339), j.retention())
	}
	return left + j.retention()/10, nil // allows for clocks that differ
}

func (j Job) retention() time.Duration {
	switch {
	case j.Period == 0:
		return cmp.Or(j.Retention, keyRetention)
	case j.Period > maxRetention/retainedPeriods:
		return cmp.Or(j.Retention, maxRetention)
	}
	return cmp.Or(j.Retention, max(retainedPeriods*j.Period, minRetention))
}
