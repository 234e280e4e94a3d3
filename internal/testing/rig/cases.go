package rig

import "github.com/redlock-go/redlock/redlock"

// A Call is an operation of the rig's manager, or of a lock that it holds.
type Call = func(*Rig, *redlock.Lock) error

// AllCalls are the calls that need a quorum. The lock is held by the rig's manager.
var AllCalls = map[string]Call{
	"TryLock":     func(r *Rig, _ *redlock.Lock) error { _, err := r.TryLock(r.T.Context(), "b"); return err },
	"Do":          func(r *Rig, _ *redlock.Lock) error { return r.Do(r.T.Context(), "b", NoWork) },
	"Extend":      func(r *Rig, l *redlock.Lock) error { return l.Extend(r.T.Context(), 0) },
	"Unlock":      func(r *Rig, l *redlock.Lock) error { return l.Unlock(r.T.Context()) },
	"IsLocked":    func(r *Rig, _ *redlock.Lock) error { _, err := r.IsLocked(r.T.Context(), "a"); return err },
	"Inspect":     func(r *Rig, _ *redlock.Lock) error { _, err := r.Inspect(r.T.Context(), "a"); return err },
	"ForceUnlock": func(r *Rig, _ *redlock.Lock) error { return r.ForceUnlock(r.T.Context(), "a") },
	"Ping":        func(r *Rig, _ *redlock.Lock) error { return r.Ping(r.T.Context()) },
}

// RenewedLocks are the options of each kind of lock that the manager renews.
var RenewedLocks = map[string][]redlock.LockOption{
	"plain":     {redlock.WithAutoRenew()},
	"fenced":    {redlock.WithAutoRenew(), redlock.WithFence()},
	"token":     {redlock.WithAutoRenew(), redlock.WithToken("job")},
	"no expiry": {redlock.WithNoExpiry()},
}

// OneReplica configures the first node alone, whose writes one replica must acknowledge.
var OneReplica = redlock.Config{Nodes: []redlock.Node{{Host: "10.0.0.1", Replicas: 1}}}
