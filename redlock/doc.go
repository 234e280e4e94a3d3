// Package redlock implements the [Redlock algorithm], a distributed lock that
// provides mutual exclusion on a quorum of independent Redis nodes. A [Node] is
// a server, a Sentinel-managed master or a whole Redis Cluster.
//
//	m, err := redlock.Open("redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3")
//	...
//	err = m.Do(ctx, "invoice:42", func(ctx context.Context, lock *redlock.Lock) error {
//		return send(ctx, 42) // ctx is canceled if the lock is lost
//	})
//
// # Limits
//
// A lock is a lease: it expires unless it is renewed. Mutual exclusion can fail
// in these cases:
//
//   - The holder is suspended, for example by a GC pause, between checking the
//     lock and acting on it. No lease can stop it from acting after the expiry.
//   - A node's clock jumps forward, or clock drift exceeds [Config.DriftFactor],
//     so that keys expire early.
//   - A node restarts without its data and grants a held lock again.
//     [Config.RestartGuard], which is off by default, quarantines such nodes.
//   - Sentinel or a cluster promotes a replica that has not received the lock.
//     See [Node.Replicas].
//   - A node evicts the lock because its maxmemory-policy is not noeviction.
//
// If correctness depends on the lock, request fencing tokens with [WithFence]
// and have the protected resource reject stale ones.
//
// # Acquiring a lock
//
// Create a [Manager] with [Open] or [New], share it within the process, and call
// [Manager.Close] on shutdown. [Manager.Do] acquires a lock, renews it while a
// function runs, and releases it. To manage a lock yourself, use
// [Manager.TryLock], which fails if the lock is held, or [Manager.Lock], which
// waits for it. Waiters are served in order, across processes. With [WithShared],
// any number of readers hold a lock together.
//
// A Manager sends each request to all nodes concurrently and returns as soon as
// the replies decide the outcome. A lock is acquired when a quorum, more than
// half of the configured nodes, grants it within its validity period. Once a
// quorum has agreed, the call does not wait for slow or unreachable nodes.
//
// # Validity
//
// The holder computes the end of the validity period locally:
//
//	until = start + ttl - (DriftFactor*ttl + 2ms) - Margin
//
// Here start is the time just before the first request is sent, and the term in
// parentheses allows for clock drift. When the period ends, [Lock.Valid] returns
// false and [Lock.Done] is closed, even if the network is down.
//
// # Errors
//
// Test for these errors with [errors.Is]:
//
//   - [ErrTaken]: another owner holds the lock. Retry later or skip the work.
//   - [ErrAlreadyHeld]: the call is nested in its own lock, or the lock has the
//     token passed to [WithToken]. Do not nest, or call [Manager.Resume].
//   - [ErrNoQuorum]: too few nodes replied to decide the outcome. Check the
//     nodes; the error lists those that failed and why.
//   - [ErrExpired]: the lock expired before it was extended or released. Stop
//     the work. Use a longer TTL, or [Manager.Do] for automatic renewal.
//   - [ErrLost]: a quorum no longer stores the lock, because it was deleted or
//     nodes lost their data. Stop the work.
//   - [ErrReleased]: the lock was released or its Manager was closed. No action
//     is needed.
//   - [ErrNotHeld]: each of the previous three errors matches it, as does that of
//     a Resume that finds no lock. Stop the work, or acquire the lock again.
//   - [ErrReleaseFailed]: the function of Do ran, but the release failed. Do not
//     repeat the work unless the function has failed too.
//   - [ErrNoExpiry]: a lock acquired with [WithNoExpiry] cannot be extended.
//     Remove the call.
//   - [ErrClosed]: the Manager is closed. Keep it open until shutdown.
//
// Use [errors.As] for details: a [*QuorumError] holds the vote counts, a
// [*NodeError] describes the failure of one node, and a [*ConfigError] names an
// invalid setting or argument.
//
// [Redlock algorithm]: https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/
package redlock
