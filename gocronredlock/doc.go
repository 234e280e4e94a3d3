// Package gocronredlock runs each job of a gocron v2 scheduler on one of several instances.
//
// A task that calls a [github.com/redlock-go/redlock/recipes.Job] needs no adapter. For other tasks,
// a [Locker] assigns each job to the first instance that triggers it, and an [Elector] assigns all
// jobs to one leader. Prefer the Locker unless the jobs must run in the same process. Either way the
// owner keeps a renewed lock between runs, so the instances need neither synchronized clocks nor
// schedules in phase.
//
// Unlike a [redlock.Manager], the adapter goes on using a job's context after a call has returned, to learn
// when the job is removed or stopped.
//
// # Overlapping runs
//
// A job can run twice at the same time in these cases:
//
//   - gocron does not stop a job whose lock is lost. To prevent an overlap after a network partition,
//     a job must use [Locker.Context] or [Elector.Context], and [redlock.Config.Margin] must cover the
//     time that it needs to stop.
//   - [redlock.Manager.Close] releases the locks even if a job is still running.
//   - An Elector relies on gocron's singleton mode. Runs can overlap if StopJobs times out, or if a running
//     job is updated, or removed and added again. A Locker prevents both.
//
// # Setup
//
// Give every job a unique name with [gocron.WithName]. To use a Locker:
//
//  1. Create one for each scheduler with [NewLocker], and pass it to [gocron.WithDistributedLocker].
//  2. In a long job, work under [Locker.Context].
//  3. Log the errors that gocron passes to its [gocron.AfterLockError] listener for each skipped trigger, except for
//     [redlock.ErrTaken], which is normal.
//
// To use an Elector, give every instance the same jobs, and then:
//
//  1. Create one for each scheduler with [NewElector], and set [Elector.OnError] to log its errors.
//  2. Pass [Elector.Option] to [gocron.NewScheduler].
//  3. In a long job, work under [Elector.Context].
//  4. Stop with [Elector.Shutdown].
//
// # Shutting down
//
// gocron cancels the context of a task that is running at the shutdown, and that run is not repeated. To let it
// finish, pass [context.WithoutCancel] of that context to the adapter's Context method, and make
// [gocron.WithStopTimeout] long enough for it. If the shutdown times out, exit without closing the manager,
// because Close would release the locks of jobs that are still running.
//
// # A change of owner
//
// When an owner shuts down, or its job is updated or removed, the next owner neither loses nor repeats
// a run, provided that the clocks differ by less than half the job's period and nine tenths of the
// lock's TTL, which is 10s by default. That bound is the job's window. If the clocks differ by more, the
// new owner repeats or omits the scheduled times in between. So that it can take over, a trigger on
// another instance waits up to one TTL for the owner to start the run or to leave.
//
//   - An instance measures a job's period over its first three triggers. Until the owner or its successor
//     has done so, a change of owner can skip runs of a job whose period is shorter than the TTL.
//   - A run is lost if the next owner was not yet scheduling when it was due.
//   - Runs that are due within one TTL after the owner crashes are late or skipped. Failed and
//     interrupted runs are not repeated.
//   - With an Elector, jobs that share a name or use [gocron.WithContext] share one record of the last
//     run, so a change of leader can skip one of them because another has just run. To avoid
//     WithContext, pass the context to the task as an argument.
//   - Under [gocron.WithLimitConcurrentJobs], a waiting trigger occupies a slot. A Locker that owns a job
//     therefore does not wait for the owners of others, and a run is lost if its owner leaves just before it.
//   - Under [gocron.LimitModeWait], a trigger that has queued for longer than the TTL can repeat the run
//     of an owner that has left. In any mode, so can the trigger of a standby that fires late because its
//     machine has slept.
//   - A DurationJob continues in the new owner's phase, so one interval is shorter, or up to twice as long.
//
// # Skipped runs
//
// The adapter does not guarantee that every run happens:
//
//   - The adapter ignores [redlock.WithWait], so a run that is due in an outage can be skipped. To wait
//     through a failover, schedule the task without the adapter, and let it call a
//     [github.com/redlock-go/redlock/recipes.Job], which does that by default if its period is
//     a minute or more.
//   - A waiting trigger is dropped, with an error, if its own job is removed or stopped, or is updated
//     under a Locker. An Elector passes it to the updated job. A trigger is also dropped if its machine
//     sleeps for more than the TTL during the wait, or if the clock jumps that far ahead.
//   - RunNow is skipped on an instance that is not the owner. If the owner leaves after a RunNow, a run
//     that is due within the window of that one is lost.
//   - [redlock.WithMaxHold] limits the ownership, which lasts for many runs, and not one run. During the
//     Margin that follows, nobody owns the job, so a run that is due then is late or skipped.
//
// # Other limits
//
//   - The adapter does not balance the load, so one instance may own every job.
//   - gocron counts WithLimitedRuns per scheduler, so with a Locker each instance can use its runs.
//   - A Locker renews a job's lock for as long as the job is in the scheduler, so remove a one-time job
//     when it is done.
package gocronredlock
