package gocronredlock

import (
	"bytes"
	"reflect"
	"runtime/debug"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// This file has all that the package needs from gocron beyond its documented API. Each item has a test in
// undocumented_test.go that fails if gocron changes.
//
//  1. An option's parameter is the Scheduler, or the record of a job. No other hook sees every job without
//     displacing the user's. There is no fallback: the package would not compile. See perScheduler and perJob.
//  2. That record has the fields id, name and parentCtx. An Elector is given only a context, and no method of
//     Job returns one. Without the fields, all jobs are anonymous. See readRecord.
//  3. Under WithLimitConcurrentJobs, limitModeRunner calls the Locker. A Locker is not given the Scheduler, which
//     has no accessor for that limit either. Under another name, triggers wait in their slot. See occupiesSlot.
//  4. Jobs returns nil after Shutdown, and only then. Otherwise OnError would get a report too many or too few.
//     See isShutDown.
//  5. Lock and IsLeader are given the task's context, which lasts until the job is removed or stopped. Nothing
//     else announces that, so there is no fallback.

// perScheduler combines the options that are chosen for a scheduler.
func perScheduler[O ~func(S) error, S gocron.Scheduler](choose func(gocron.Scheduler) []O) O {
	return func(s S) error {
		for _, option := range choose(s) {
			if err := option(s); err != nil {
				return err
			}
		}
		return nil
	}
}

// perJob returns an option that is chosen for each job, given gocron's record of it.
func perJob[O ~func(J, time.Time) error, J any](choose func(record any) O) O {
	return func(record J, now time.Time) error { return choose(record)(record, now) }
}

// readRecord returns a function that reads a job's identity once gocron has applied all its options. It returns
// nil if the job already has a context, or if the record is not as expected.
func readRecord(record any) func() identity {
	v := reflect.Indirect(reflect.ValueOf(record))
	if v.Kind() != reflect.Struct {
		return nil
	}
	id, name, ctx := v.FieldByName("id"), v.FieldByName("name"), v.FieldByName("parentCtx")
	hasID := id.Kind() == reflect.Array && id.CanConvert(reflect.TypeFor[[16]byte]())
	if !hasID || name.Kind() != reflect.String || ctx.Kind() != reflect.Interface || !ctx.IsNil() {
		return nil
	}
	return func() identity { return identity{id: [16]byte(id.Bytes()), name: name.String()} }
}

// occupiesSlot reports whether the caller counts towards [gocron.WithLimitConcurrentJobs].
func occupiesSlot() bool {
	return bytes.Contains(debug.Stack(), []byte("(*executor).limitModeRunner("))
}

func isShutDown(s gocron.Scheduler) bool { return s.Jobs() == nil }
