// Package recipes provides what programs commonly build on a distributed lock: leader election
// ([Election]), scheduled jobs that run on one machine ([Job], [Once]), locks on several resources ([LockAll]) and a
// semaphore ([Semaphore]).
//
// The recipes are built on the locks of package redlock, so they work on every kind of node and
// share its limits: a process that is paused beyond its lock's validity can act after another has
// taken over. Pass [redlock.WithFence] if the protected resource can check a fencing token.
//
// Their locks are renewed until they are released, and must have an expiry.
// [redlock.WithIgnoreReleaseError] applies only to [Job] and [Once].
//
// Like [redlock.Manager.Do], the recipes do not call their function under a lock that is known to have
// ended. [redlock.WithPermits] gives an election several leaders, and lets the runs of a job overlap.
// [Job.AtLeastOnce] rejects it.
//
// As with a [redlock.Manager], a call no longer uses its strings or its context once it has returned. The
// exceptions are [Group.Context] and [Election.Observe], and the constructors keep their arguments as they are.
//
// A recipe can call [redlock.Hooks] on other goroutines, where its caller cannot recover a panic.
//
// During an outage, [LockAll] can take twice as long as [redlock.WithWait] allows.
// Use the context for a strict limit.
package recipes
