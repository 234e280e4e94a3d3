package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
)

// short is a TTL that a test lets pass. Less may be over before the lock is
// taken.
const short = 1500 * time.Millisecond

func TestTheValidityIsTheTTLLessTheTimeThatPassedTheDriftAndTheMargin(t *testing.T) {
	shows(t, "H1", "slow node")
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{TTL: time.Minute, Margin: 3 * time.Second, DriftFactor: 0.25})
	from := time.Now()
	asked := q.hold(proxy.ToServer, "SET", 0, 1, 2)
	taken := async(func() *redlock.Lock { lock, _ := m.TryLock(context.Background(), q.resource(t)); return lock })
	await(t, asked)
	to := time.Now() // from here on the answers are late, which must not lengthen the validity
	q.mend(t)
	lock := await(t, taken)
	validity := 45*time.Second - 2*time.Millisecond - 3*time.Second
	if until := lock.Until(); until.Before(from.Add(validity)) || until.After(to.Add(validity)) {
		t.Errorf("it is valid until %v, want between %v and %v", until, from.Add(validity), to.Add(validity))
	}
}

func TestTheHolderIsToldOfItsEndByALocalTimerWhateverTheNetworkDoes(t *testing.T) {
	shows(t, "H1", "H7", "H10", "Unlock", "valid after expiry")
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{TTL: short})
	plain, extended := q.lock(t, m), q.lock(t, m)
	must(t, extended.ExtendBy(t.Context(), time.Second))
	q.cut(0, 1, 2)
	for _, lock := range []*redlock.Lock{plain, extended} {
		ctx, until := lock.Context(t.Context()), lock.Until()
		for lock.Valid() { // a look that began after the end must not find it valid
			if began := time.Now(); lock.Valid() && !began.Before(until) {
				t.Errorf("it is valid %v after its end", began.Sub(until))
			}
		}
		wantOver(t, lock, redlock.ErrExpired)
		await(t, ctx.Done())
		wantErr(t, context.Cause(ctx), redlock.ErrExpired)
		wantErr(t, lock.Unlock(t.Context()), redlock.ErrExpired)
	}
}

func TestAnExtendKeepsALockLongerAndNeverShorter(t *testing.T) {
	shows(t, "H2", "H3", "Numbers")
	q := shared(t, 3)
	ctx, lock := t.Context(), q.lock(t, q.manager(t, redlock.Config{TTL: time.Minute}))
	moved := func(by, least time.Duration, extend func() error) {
		t.Helper()
		old := lock.Until()
		must(t, extend())
		if got := lock.Until().Sub(old); got < least || got > by {
			t.Errorf("its end has moved by %v, want up to %v", got, by)
		}
	}
	moved(time.Hour, 50*time.Minute, func() error { return lock.Extend(ctx, time.Hour) })
	moved(0, 0, func() error { return lock.Extend(ctx, 0) })
	moved(0, 0, func() error { return lock.Extend(ctx, 30*time.Minute) })
	moved(time.Hour+time.Second, time.Hour-time.Second, func() error { return lock.ExtendBy(ctx, time.Hour) })
	if lock.TTL() != time.Minute {
		t.Errorf("its TTL has become %v", lock.TTL())
	}
	eventually(t, func() error {
		for i := range q.servers {
			if left := q.keptFor(t, lock.Resource(), i); left < lock.Remaining() {
				return fmt.Errorf("node %d keeps it for %v", i, left)
			}
		}
		return nil
	})
}

// endings are the ways in which a lock can be over. By the end of each no node
// is to be asked for the lock any more.
var endings = map[error]func(t *testing.T, q *quorum, lock *redlock.Lock){
	redlock.ErrReleased: func(t *testing.T, _ *quorum, lock *redlock.Lock) { must(t, lock.Unlock(t.Context())) },
	redlock.ErrExpired:  func(t *testing.T, _ *quorum, lock *redlock.Lock) { await(t, lock.Done()) },
	redlock.ErrLost: func(t *testing.T, q *quorum, lock *redlock.Lock) {
		q.put(t, lock.Resource(), "thief", time.Minute, 0, 1)
		wantErr(t, lock.Extend(t.Context(), 0), redlock.ErrLost)
	},
}

// With every node cut off, a call that asked them would return ErrNoQuorum.
func TestALockThatIsOverSaysWhyAndNoNodeIsAsked(t *testing.T) {
	shows(t, "H4", "H7", "R2", "IsLocked", "Unlock", "extend after expiry re-creates the key")
	for reason, end := range endings {
		t.Run(reason.Error(), func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			ctx, m := t.Context(), q.manager(t, redlock.Config{TTL: short})
			lock := q.lock(t, m)
			if reason != redlock.ErrExpired {
				must(t, lock.Extend(ctx, time.Minute))
			}
			within := lock.Context(ctx)
			end(t, q, lock)
			await(t, within.Done())
			wantErr(t, context.Cause(within), reason)
			q.cut(0, 1, 2)
			_, asked := lock.IsHeld(ctx)
			for _, err := range []error{
				lock.Extend(ctx, time.Minute), lock.ExtendBy(ctx, time.Minute), asked, lock.Unlock(ctx),
			} {
				wantErr(t, err, reason, redlock.ErrNotHeld)
				wantNot(t, err, redlock.ErrNoQuorum)
			}
			wantOver(t, lock, reason)
			q.mend(t)
			if reason == redlock.ErrLost {
				q.want(t, lock.Resource(), "thief", "thief", "")
				return
			}
			q.wantFree(t, lock.Resource())
		})
	}
}

func TestAnExtendThatFailsLeavesTheLockAsItWas(t *testing.T) {
	shows(t, "H5", "H9", "E3", "Votes", "one-way loss")
	for name, harm := range map[string]func(t *testing.T, q *quorum, resource string){
		"a dead majority":         func(_ *testing.T, q *quorum, _ string) { q.cut(0, 1) },
		"answers that are lost":   func(_ *testing.T, q *quorum, _ string) { q.hold(proxy.ToClient, "EVAL", 0, 1) },
		"questions that are lost": func(_ *testing.T, q *quorum, _ string) { q.hold(proxy.ToServer, "EVAL", 0, 1) },
		"one that lacks it and one that is dead": func(t *testing.T, q *quorum, resource string) {
			q.put(t, resource, "thief", time.Minute, 0)
			q.cut(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			lock := q.lock(t, q.manager(t, redlock.Config{NodeTimeout: time.Second}))
			until := lock.Until()
			harm(t, q, lock.Resource())
			for _, call := range []func() error{
				func() error { return lock.Extend(t.Context(), time.Hour) },
				func() error { _, err := lock.IsHeld(t.Context()); return err },
			} {
				err := promptly(t, call)
				wantErr(t, err, redlock.ErrNoQuorum)
				wantNot(t, err, redlock.ErrNotHeld, context.DeadlineExceeded) // a node's time-out is not the caller's
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			wantErr(t, lock.Extend(ctx, time.Hour), context.Canceled)
			if !lock.Valid() || !lock.Until().Equal(until) {
				t.Errorf("it is valid until %v (%v), was until %v", lock.Until(), lock.Err(), until)
			}
			q.mend(t)
			eventually(t, func() error { return lock.Extend(t.Context(), time.Hour) })
			must(t, lock.Unlock(t.Context()))
		})
	}
}

// So many nodes lack the lock that a majority can no longer have it: two of
// three, and two of four.
func TestALockThatAMajorityDoesNotKeepIsLostWhenItIsAskedFor(t *testing.T) {
	shows(t, "H5", "IsLocked")
	for _, n := range []int{3, 4} {
		q := shared(t, n)
		m := q.manager(t, redlock.Config{})
		for _, ask := range []func(lock *redlock.Lock) error{
			func(lock *redlock.Lock) error { return lock.Extend(t.Context(), 0) },
			func(lock *redlock.Lock) error { _, err := lock.IsHeld(t.Context()); return err },
		} {
			lock := q.lock(t, m)
			q.drop(t, lock.Resource(), 0)
			wantHeld(t, lock)
			q.wantEverywhere(t, lock.Resource(), lock.Token()) // a later repair would undo the next drop
			q.drop(t, lock.Resource(), 0, 1)
			wantErr(t, ask(lock), redlock.ErrLost)
			wantOver(t, lock, redlock.ErrLost)
			q.wantFree(t, lock.Resource())
		}
	}
}

func TestARenewedLockOutlivesItsTTLAndTheFailureOfARenewal(t *testing.T) {
	shows(t, "H6", "renewal gives up on its first error", "Do")
	q := shared(t, 3)
	m, resource := q.manager(t, redlock.Config{TTL: 3 * time.Second}), q.resource(t)
	ctx, cancel := context.WithCancel(t.Context())
	err := m.Do(ctx, resource, func(ctx context.Context, lock *redlock.Lock) error {
		cancel() // the renewal goes on until the function returns
		<-ctx.Done()
		first := lock.Until()
		asked := q.hold(proxy.ToServer, "EVAL", 0, 1, 2)
		await(t, asked)
		q.cut(0, 1, 2)
		q.mend(t)
		eventually(t, func() error {
			if time.Now().Before(first) {
				return errors.New("its first TTL has not passed")
			}
			return nil
		})
		wantHeld(t, lock)
		return nil
	})
	must(t, err)
	q.wantFree(t, resource)
}

func TestARenewedLockEndsAtItsMaxHoldOrWhenItIsLost(t *testing.T) {
	shows(t, "H6", "H7", "Numbers", "silent failure of unlock or renewal")
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{TTL: 2 * time.Second, RenewInterval: 200 * time.Millisecond})
	capped := q.lock(t, m, redlock.WithAutoRenew(), redlock.WithMaxHold(3*time.Second))
	most := capped.Until()
	must(t, capped.Extend(t.Context(), time.Hour)) // it is cut short, and that is no error
	if until := capped.Until(); until.Before(most) || time.Until(until) > 3*time.Second {
		t.Errorf("it may be held until %v, %v from now", until, time.Until(until))
	}
	err := m.Do(t.Context(), q.resource(t), func(ctx context.Context, lock *redlock.Lock) error {
		q.wantEverywhere(t, lock.Resource(), lock.Token())
		q.put(t, lock.Resource(), "thief", time.Minute, 0, 1, 2)
		await(t, ctx.Done())
		wantErr(t, context.Cause(ctx), redlock.ErrLost)
		return nil
	})
	wantErr(t, err, redlock.ErrLost)
	wantOver(t, capped, redlock.ErrExpired)
	q.wantFree(t, capped.Resource())
}

// Renewal is blocked at a random moment. Whoever waits gets the lock, and by
// then the first holder has known of its end by itself.
func TestAFirstHolderKnowsOfItsEndBeforeASecondOneHolds(t *testing.T) {
	shows(t, "H7", "H10")
	cfg := redlock.Config{
		TTL: 300 * time.Millisecond, NodeTimeout: time.Second,
		RetryDelayMin: time.Millisecond, RetryDelayMax: 5 * time.Millisecond,
	}
	q, direct := shared(t, 3), shared(t, 3)
	first, second := q.manager(t, cfg), direct.manager(t, cfg)
	resource := q.resource(t)
	for range 20 {
		held, err := first.Lock(t.Context(), resource, redlock.WithAutoRenew())
		must(t, err)
		time.Sleep(rand.N(cfg.TTL))
		q.hold(proxy.ToServer, "", 0, 1, 2)
		next, err := second.Lock(t.Context(), resource)
		valid := held.Valid()
		must(t, err)
		if valid {
			t.Errorf("it is valid for %v more, and another one holds the lock", held.Remaining())
		}
		q.mend(t)
		_ = next.Unlock(t.Context()) // it may have ended meanwhile
	}
}

func TestIsLockedIsWhatAMajoritySaysOrThatItCannotBeSaid(t *testing.T) {
	shows(t, "H8", "IsLocked", "wrong type at the key", "foreign value without TTL")
	q := shared(t, 5)
	for _, c := range []struct {
		taken, dead int // the first nodes, and the last ones
		locked      bool
		err         error
	}{
		{2, 0, false, nil}, {3, 0, true, nil}, {3, 2, true, nil}, {0, 2, false, nil},
		{1, 2, false, redlock.ErrNoQuorum}, {2, 1, false, redlock.ErrNoQuorum}, {5, 3, false, redlock.ErrNoQuorum},
	} {
		m, resource := q.manager(t, redlock.Config{}), q.resource(t)
		for i := range c.taken {
			if i == 0 {
				must(t, q.servers[0].Client.RPush(t.Context(), resource, "no", "lock").Err())
				t.Cleanup(func() { q.servers[0].Client.Del(context.Background(), resource) })
				continue
			}
			q.put(t, resource, "someone", 0, i)
		}
		for i := range c.dead {
			q.cut(4 - i)
		}
		if locked, err := m.IsLocked(t.Context(), resource); locked != c.locked || !errors.Is(err, c.err) {
			t.Errorf("%+v: got %v, %v", c, locked, err)
		}
		if c.locked {
			_, err := m.TryLock(t.Context(), resource)
			wantErr(t, err, redlock.ErrTaken)
			if n := q.servers[0].Client.LLen(t.Context(), resource).Val(); n != 2 {
				t.Errorf("the list of somebody else has %d elements", n)
			}
		}
		q.mend(t)
	}
}

func TestInspectTellsNodeByNodeWhoHoldsAResource(t *testing.T) {
	shows(t, "H12", "ForceUnlock")
	q := shared(t, 3)
	m, lock := q.manager(t, redlock.Config{}), q.lock(t, q.manager(t, redlock.Config{Owner: "worker 7"}))
	q.put(t, lock.Resource(), "another's", 0, 2)
	state, err := m.Inspect(t.Context(), lock.Resource())
	must(t, err)
	if !state.Locked || state.Token != lock.Token() || state.Owner != "worker 7" || state.Fence != 0 ||
		state.Nodes[1].Token != lock.Token() || state.Nodes[2].Token != "another's" || state.Nodes[2].Remaining >= 0 {
		t.Errorf("got %+v", state)
	}
	q.cut(0, 2)
	state, err = m.Inspect(t.Context(), lock.Resource())
	wantErr(t, err, redlock.ErrNoQuorum)
	if state.Nodes[0].Err == nil || state.Nodes[1].Token != lock.Token() {
		t.Errorf("without a majority it has %+v", state)
	}
}

func TestAResumedLockIsValidForWhatAMajorityKeeps(t *testing.T) {
	shows(t, "H13", "Resume")
	q := shared(t, 5)
	ctx, m := t.Context(), q.manager(t, redlock.Config{TTL: time.Minute, DriftFactor: 0.1})
	for _, c := range []struct {
		kept []time.Duration // by each node; 0: for ever, negative: under another token
		want time.Duration   // 0: for ever
	}{
		{[]time.Duration{5 * time.Hour, time.Hour, 4 * time.Hour, 2 * time.Hour, 3 * time.Hour}, 3 * time.Hour},
		{[]time.Duration{5 * time.Hour, -1, 4 * time.Hour, -1, 3 * time.Hour}, 3 * time.Hour},
		{[]time.Duration{0, time.Hour, 0, 2 * time.Hour, 0}, 0},
	} {
		resource := q.resource(t)
		for i, ttl := range c.kept {
			if ttl < 0 {
				q.put(t, resource, "another's", time.Minute, i)
			} else {
				q.put(t, resource, "mine", ttl, i)
			}
		}
		lock, err := m.Resume(ctx, resource, "mine")
		must(t, err)
		if most := c.want * 9 / 10; c.want > 0 && (lock.Remaining() > most || lock.Remaining() < most-time.Minute) {
			t.Errorf("%v: %v remain, want %v", c.kept, lock.Remaining(), most)
		}
		if c.want == 0 && (lock.TTL() != 0 || !lock.Until().IsZero()) {
			t.Errorf("%v: its TTL is %v, until %v", c.kept, lock.TTL(), lock.Until())
		}
		_, err = m.Resume(ctx, resource, "mine")
		wantErr(t, err, redlock.ErrAlreadyHeld)
		must(t, lock.Unlock(ctx))
	}
	resource := q.resource(t)
	q.put(t, resource, "mine", time.Minute, 0, 1)
	_, err := m.Resume(ctx, resource, "mine")
	wantErr(t, err, redlock.ErrNotHeld)
	q.cut(2)
	_, err = m.Resume(ctx, resource, "mine")
	wantErr(t, err, redlock.ErrNoQuorum)
}

func TestHeldListsTheLocksThatAreValid(t *testing.T) {
	shows(t, "H14")
	q := shared(t, 3)
	m := q.manager(t, redlock.Config{})
	released, held, expired := q.lock(t, m), q.lock(t, m), q.lock(t, m, redlock.WithTTL(short))
	must(t, released.Unlock(t.Context()))
	await(t, expired.Done())
	if got := m.Held(); !slices.Equal(got, []*redlock.Lock{held}) {
		t.Errorf("it holds %v", got)
	}
}

// The race detector looks on.
func TestALockIsSafeForConcurrentUse(t *testing.T) {
	shows(t, "H15", "data race between extending and reading the validity", "Unlock racing Extend", "double Unlock",
		"Unlock")
	q := shared(t, 3)
	ctx, m := t.Context(), q.manager(t, redlock.Config{})
	for range 10 {
		lock := q.lock(t, m)
		var released atomic.Int32
		var all sync.WaitGroup
		for _, use := range []func() error{
			func() error { return lock.Extend(ctx, time.Hour) },
			func() error { return lock.ExtendBy(ctx, time.Minute) },
			func() error { _, err := lock.IsHeld(ctx); return err },
			func() error { _, _ = lock.Remaining(), lock.Until(); return lock.Err() },
		} {
			all.Go(func() {
				for range 5 {
					if err := use(); err != nil && !errors.Is(err, redlock.ErrReleased) {
						t.Error(err)
					}
				}
			})
		}
		for range 4 {
			all.Go(func() {
				if err := lock.Unlock(ctx); err == nil {
					released.Add(1)
				} else {
					wantErr(t, err, redlock.ErrReleased)
				}
			})
		}
		all.Wait()
		if released.Load() != 1 {
			t.Errorf("%d Unlocks have released it", released.Load())
		}
		q.wantFree(t, lock.Resource())
	}
}
