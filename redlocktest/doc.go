// Package redlocktest provides in-memory Redis nodes for testing code that uses
// a [redlock.Manager].
//
//	func TestInvoiceIsSentOnce(t *testing.T) {
//		q := redlocktest.New(t, 5)
//		service := NewService(q.Manager)
//		...
//	}
//
// The nodes implement the Redis protocol and run the library's Lua scripts. They
// use no network: the Dialer of each [redlock.Node] opens in-memory connections.
// Each call to [New] creates separate nodes, so tests can run in parallel. The
// directory examples/service of the repository has the complete tests of a service.
//
// # Fault injection
//
// To test how a service handles the loss of its lock, inject a fault while it
// runs:
//
//   - [Quorum.StopNode] on a majority makes renewals fail, so the lock expires
//     with [redlock.ErrExpired]. Calls fail immediately with
//     [redlock.ErrNoQuorum]; Lock and Do fail after three attempts and a second.
//   - [Quorum.PauseNode] on a majority has the same effect, but calls block for
//     NodeTimeout first. Lock and Do block three times as long.
//   - [Quorum.Advance] by the TTL expires the keys on the nodes; for a reader, it
//     must exceed the TTL. The next renewal or Extend reports [redlock.ErrLost].
//     Until then the holder considers the lock valid, although another client
//     can acquire it.
//
// Stopping or pausing a minority invalidates no lock. A paused minority delays only
// the calls that wait for every node, such as Inspect, Resume, Close and those with
// [redlock.WithToken], by up to NodeTimeout. That is 5 seconds for [Quorum.Manager].
//
// The nodes have no grace period, so no call waits for a new or restarted one, and a holder finds a loss only when
// it next contacts them. A restarted node gets no marks of jobs back either.
//
// # Time
//
// In a [testing/synctest] bubble, keys expire by the bubble's fake clock, so a
// test can cover minutes in milliseconds. Call New inside the bubble, and close
// any Managers that you create before the bubble ends.
//
// Outside a bubble the nodes use real time. With automatic renewal, a holder
// detects a lost lock within a third of the TTL.
//
// # Miniredis
//
// Tests can also use [github.com/alicebob/miniredis/v2]: pass its address to [redlock.Open]. Time does not
// pass on that server, so a key expires only when you call FastForward. The holder does not notice that until
// it next contacts the server.
//
// To expire one reader among several, also call SetTime. After Restart, acquire with [redlock.WithWait],
// because the manager needs a moment to reconnect. miniredis cannot hang, fail over or check an ACL. It has no
// replication either, so leave the settings RestartGuard and Replicas unset. On a 32-bit system, it truncates
// fencing tokens, and refuses a TTL or a retention of 25 days or more.
//
// In a synctest bubble, use this package, because miniredis's Dial cannot connect: its pipe has no buffer.
package redlocktest
