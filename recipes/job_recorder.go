package recipes

import (
	"context"
	"time"
)

// maxStatusWait is how long the end of a run waits for its status to be stored.
const maxStatusWait = time.Second

// A recorder writes the start and the end of one run to the job's status, under the run lock.
//
// The highest version of a status wins. A start has an even version, which exceeds the one that it has read, and is at
// least the clock in microseconds, so that it also exceeds those that it could not read. Its end has the next version,
// which is odd, and so never that of a later start.
type recorder struct {
	job Job
	run Run

	stopReading context.CancelFunc
	started     chan struct{} // closed once the fields below are set, and the start has been sent

	status  Status // with this run as the last
	version int64  // of the start
	known   bool   // the earlier status could be read
}

// startRecording records the start of a run in the background. The caller must call finish.
func startRecording(job Job, run Run) *recorder {
	ctx, cancel := context.WithCancel(context.Background())
	r := &recorder{job: job, run: run, stopReading: cancel, started: make(chan struct{})}
	go func() {
		defer close(r.started)
		status, version, err := job.readStatus(ctx)
		status.interrupt()
		status.LastRun = run
		r.status = status
		r.known = err == nil
		r.version = max(version+1, run.StartedAt.UnixMicro())
		r.version += r.version % 2
		if r.known {
			job.writeStatus(status, r.version, 0)
		}
	}()
	return r
}

// noteEnd notes how the function of the run has ended.
func (r *recorder) noteEnd(state RunState) {
	r.run.State = state
	r.run.EndedAt = time.Now()
}

// finish records the end that noteEnd has noted. If the earlier status is unknown, it records only a success, because a
// failure would erase the last success and the count.
func (r *recorder) finish() {
	deadline := time.Now().Add(maxStatusWait)
	defer r.stopReading()
	defer time.AfterFunc(maxStatusWait, r.stopReading).Stop()
	<-r.started
	r.status.LastRun = r.run
	switch {
	case r.run.State == Succeeded:
		r.status.LastSuccess = r.run
		r.status.ConsecutiveFailures = 0
	case r.known:
		r.status.ConsecutiveFailures++
	default:
		return
	}
	r.job.writeStatus(r.status, r.version+1, time.Until(deadline))
}
