// Package redlock provides distributed locks on Redis and Valkey, on one server or, with the
// [Redlock algorithm], on a quorum of independent servers.
//
// Most programs need only these six things:
//
//   - [New] creates a [Manager], which the whole process shares.
//   - [Manager.Do] waits for a lock, renews it while a function runs, and releases it.
//   - [Manager.TryLock] and [Manager.Lock] return a [Lock] that you release yourself. It is not renewed,
//     unless you pass [WithAutoRenew].
//   - [WithWait] limits the wait for a lock, and [WithShared] acquires it as one of many readers.
//   - [ErrTaken] means that the lock has another holder, [ErrNoQuorum] that too few servers replied, and
//     [ErrNotHeld] that your lock has ended. Test for them with [errors.Is].
//   - [Manager.Close] releases all locks at shutdown.
//
// For example:
//
//	nodes, err := redlock.ParseNodes("redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3")
//	...
//	m, err := redlock.New(redlock.Config{Nodes: nodes, KeyPrefix: "lock:"})
//	...
//	err = m.Do(ctx, "invoice:42", func(ctx context.Context, lock *redlock.Lock) error {
//		return send(ctx, 42) // ctx is canceled if the lock is lost
//	})
//
// The [guide] builds a whole service. Package [github.com/redlock-go/redlock/recipes] has scheduled jobs, leader
// election and semaphores, and package [github.com/redlock-go/redlock/redlocktest] has in-memory servers for tests.
//
// # Limits
//
// A lock is a lease: it expires unless it is renewed. A restart or a failover can end it early. The new server then
// has a grace period of a few seconds, in which acquisitions wait and the holders learn what it has lost.
//
// There can be two holders if one of them is paused beyond the expiry, if a clock jumps, or after a loss of data that
// the grace period does not cover.
// If correctness depends on the lock, request fencing tokens with [WithFence], and have the protected
// resource reject stale ones. The page on [safety] says what happens in each failure.
//
// # Validity
//
// A lock is acquired when more than half of the configured nodes grant it in time. A [Node] is a server,
// a Sentinel-managed master or a whole Redis Cluster. The holder computes the end of the validity locally:
//
//	until = start + ttl - (DriftFactor*ttl + 2ms) - Margin
//
// Here start is the time just before the first request is sent, and the term in
// parentheses allows for clock drift. When the validity ends, [Lock.Valid] returns
// false and [Lock.Done] is closed, even if the network is down.
//
// [Redlock algorithm]: https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/
// [guide]: https://github.com/redlock-go/redlock/blob/main/docs/guide.md
// [safety]: https://github.com/redlock-go/redlock/blob/main/docs/safety.md
package redlock
