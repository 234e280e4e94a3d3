package integration

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/proxy"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// keptFor is how long a server still keeps key; negative: for ever, or not at
// all.
func (q *quorum) keptFor(t testing.TB, key string, node int) time.Duration {
	t.Helper()
	left, err := q.servers[node].Client.PTTL(t.Context(), key).Result()
	must(t, err)
	return left
}

// The whole life of a lock, as every kind of server has to play its part in it.
func TestALockLivesOnEveryKindOfServer(t *testing.T) {
	shows(t, "L1", "L4", "L6", "L10", "H2", "H8", "H9", "H12", "R1", "R5")
	onEachKind(t, func(t *testing.T, q *quorum) {
		ctx, resource := t.Context(), q.resource(t)
		m, other := q.manager(t, redlock.Config{Owner: "worker 7"}), q.manager(t, redlock.Config{})
		lock, err := m.TryLock(ctx, resource)
		must(t, err)
		q.wantEverywhere(t, resource, lock.Token())
		_, err = other.TryLock(ctx, resource)
		wantErr(t, err, redlock.ErrTaken)
		wantNot(t, err, redlock.ErrNoQuorum, redlock.ErrAlreadyHeld)

		must(t, lock.Extend(ctx, time.Hour))
		wantHeld(t, lock)
		wantLocked(t, other, resource, true)
		state, err := other.Inspect(ctx, resource)
		must(t, err)
		if state.Token != lock.Token() || state.Owner != "worker 7" || state.Remaining < 59*time.Minute {
			t.Errorf("Inspect says %+v", state)
		}

		won := async(func() error { _, err := other.Lock(ctx, resource); return err })
		must(t, lock.Unlock(ctx))
		must(t, await(t, won))
		must(t, other.Ping(ctx)) // its acquire may still be on its way to the node beyond the majority
		must(t, m.ForceUnlock(ctx, resource))
		q.wantFree(t, resource)

		endless, err := m.TryLock(ctx, resource, redlock.WithNoExpiry())
		must(t, err)
		must(t, endless.Unlock(ctx))
		q.wantFree(t, resource)
	})
}

func TestALockNeedsAMajorityOfTheNodesAndTheErrorSaysWhatWasMissing(t *testing.T) {
	shows(t, "L1", "E1", "Votes", "nothing released between failed attempts")
	q := shared(t, 5)
	for _, c := range []struct {
		nodes, taken, dead int // the first of the nodes are somebody else's, the last dead
		want, other        error
	}{
		{3, 1, 0, nil, nil},
		{3, 2, 0, redlock.ErrTaken, redlock.ErrNoQuorum},
		{4, 1, 0, nil, nil},
		{4, 2, 0, redlock.ErrTaken, redlock.ErrNoQuorum},
		{5, 2, 0, nil, nil},
		{5, 0, 2, nil, nil},
		{5, 3, 2, redlock.ErrTaken, redlock.ErrNoQuorum},
		{5, 0, 3, redlock.ErrNoQuorum, redlock.ErrTaken},
		{5, 2, 1, redlock.ErrNoQuorum, redlock.ErrTaken}, // the dead one could have turned the vote
	} {
		resource := q.resource(t)
		for i := range c.taken {
			q.put(t, resource, "someone", time.Minute, i)
		}
		m := q.manager(t, redlock.Config{Nodes: q.nodes[:c.nodes]})
		for i := range c.dead {
			q.cut(4 - i)
		}
		lock, err := m.TryLock(t.Context(), resource)
		if !errors.Is(err, c.want) || c.other != nil && errors.Is(err, c.other) {
			t.Errorf("%+v: got %v", c, err)
		}
		if err == nil {
			must(t, lock.Unlock(t.Context()))
		}
		q.mend(t)
		left := slices.Repeat([]string{"someone"}, c.taken)
		q.want(t, resource, append(left, make([]string, 5-c.taken)...)...)
	}
}

func TestOfManyContendersOneHoldsTheLockAtATimeAndAllHaveTheirTurn(t *testing.T) {
	shows(t, "L1", "L2")
	q := shared(t, 3)
	resource := q.resource(t)
	var inside, turns atomic.Int32
	var all sync.WaitGroup
	for range 4 {
		m := q.manager(t, redlock.Config{})
		for range 4 {
			all.Go(func() {
				err := m.Do(t.Context(), resource, func(context.Context, *redlock.Lock) error {
					if n := inside.Add(1); n != 1 {
						t.Errorf("%d hold the lock at once", n)
					}
					time.Sleep(time.Millisecond) // so that a second holder would be met
					inside.Add(-1)
					turns.Add(1)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
	}
	all.Wait()
	if turns.Load() != 16 {
		t.Errorf("%d of 16 contenders had their turn", turns.Load())
	}
}

func TestLockTriesAsOftenAndPausesAsLongAsItsCallerSays(t *testing.T) {
	shows(t, "L2", "L3", "Numbers")
	q := shared(t, 3)
	resource := q.resource(t)
	q.put(t, resource, "someone", time.Minute, 0, 1, 2)
	m := q.manager(t, redlock.Config{Attempts: 4})
	for tries, opts := range map[int][]redlock.LockOption{4: nil, 2: {redlock.WithAttempts(2)}} {
		var pauses []int
		_, err := m.Lock(t.Context(), resource, append(opts, redlock.WithBackoff(func(attempt int) time.Duration {
			pauses = append(pauses, attempt)
			return time.Millisecond
		}))...)
		wantErr(t, err, redlock.ErrTaken)
		if want := []int{1, 2, 3}[:tries-1]; !slices.Equal(pauses, want) {
			t.Errorf("%d tries have asked for the pauses %v, want %v", tries, pauses, want)
		}
	}
}

// The pauses and the node timeouts are longer than promptly allows.
func TestAWaitEndsWithItsContextHoweverLongPausesAndNodeTimeoutsAre(t *testing.T) {
	shows(t, "L5", "E3", "Votes", "long wait for a short timeout")
	for name, c := range map[string]struct {
		harm    func(t *testing.T, q *quorum, resource string)
		verdict error // of the last whole try
	}{
		"behind a holder": {func(t *testing.T, q *quorum, resource string) {
			q.put(t, resource, "someone", time.Minute, 0, 1, 2)
		}, redlock.ErrTaken},
		"before a dead majority": {func(_ *testing.T, q *quorum, _ string) { q.cut(0, 1) }, redlock.ErrNoQuorum},
		"before a silent majority": {func(_ *testing.T, q *quorum, _ string) { q.hold(proxy.ToServer, "", 0, 1) },
			context.DeadlineExceeded}, // there is none
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			m, resource := q.manager(t, redlock.Config{RetryDelayMin: time.Minute, RetryDelayMax: time.Minute}), q.resource(t)
			c.harm(t, q, resource)
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			wantErr(t, promptly(t, func() error { _, err := m.Lock(ctx, resource); return err }),
				context.DeadlineExceeded, c.verdict)
		})
	}
}

// unhurried are the pauses of a waiter that gets nowhere without being woken.
var unhurried = redlock.Config{RetryDelayMin: time.Minute, RetryDelayMax: time.Minute}

// awaitListening returns when somebody listens on every server for a release.
func (q *quorum) awaitListening(t testing.TB, resource string) {
	t.Helper()
	channel := "redlock:released:0:" + resource
	eventually(t, func() error {
		for _, s := range q.servers {
			if n, err := s.Client.PubSubNumSub(t.Context(), channel).Result(); err != nil || n[channel] == 0 {
				return fmt.Errorf("nobody listens on %s (%w)", s.Addr, err)
			}
		}
		return nil
	})
}

func TestAReleaseWakesAWaiterOfAnotherProcess(t *testing.T) {
	shows(t, "L6", "R5", "ForceUnlock")
	for name, release := range map[string]func(lock *redlock.Lock, m *redlock.Manager) error{
		"Unlock": func(lock *redlock.Lock, _ *redlock.Manager) error { return lock.Unlock(context.Background()) },
		"ForceUnlock": func(l *redlock.Lock, m *redlock.Manager) error {
			return m.ForceUnlock(context.Background(), l.Resource())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := shared(t, 3)
			m, waiter := q.manager(t, redlock.Config{}), q.manager(t, unhurried)
			lock := q.lock(t, m)
			won := async(func() error { _, err := waiter.Lock(context.Background(), lock.Resource()); return err })
			q.awaitListening(t, lock.Resource())
			must(t, release(lock, m))
			must(t, await(t, won))
		})
	}
}

func TestAWaiterTakesALockWhoseMessagesAreLostByAskingAgain(t *testing.T) {
	shows(t, "L6")
	q := shared(t, 3)
	lock, waiter := q.lock(t, q.manager(t, redlock.Config{})), q.manager(t, redlock.Config{})
	for _, p := range q.proxies {
		p.Handle(func(m proxy.Message) proxy.Action {
			if m.Direction == proxy.ToClient && strings.Contains(string(m.Raw), "\r\nmessage\r\n") {
				return proxy.Drop
			}
			return proxy.Pass
		})
	}
	won := async(func() error { _, err := waiter.Lock(context.Background(), lock.Resource()); return err })
	q.awaitListening(t, lock.Resource())
	must(t, lock.Unlock(t.Context()))
	must(t, await(t, won))
}

func TestAWaiterTakesALockWhoseHolderIsGoneWhenItsTTLEnds(t *testing.T) {
	shows(t, "L6", "waiter never notices the holder's key expiring")
	q := shared(t, 3)
	m, resource := q.manager(t, unhurried), q.resource(t)
	q.put(t, resource, "gone", time.Second, 0, 1, 2)
	must(t, promptly(t, func() error { _, err := m.Lock(context.Background(), resource); return err }))
}

// One grant, one refusal and one dead node are no lock, and no reason to give
// up.
func TestAGrantARefusalAndADeadNodeAreWaitedOut(t *testing.T) {
	shows(t, "Giving up", "Votes")
	q := shared(t, 3)
	m, resource := q.manager(t, redlock.Config{}), q.resource(t)
	q.put(t, resource, "someone", 3*time.Second, 0)
	q.cut(1)
	_, err := m.TryLock(t.Context(), resource)
	wantErr(t, err, redlock.ErrNoQuorum)
	must(t, promptly(t, func() error { _, err := m.Lock(context.Background(), resource); return err }))
}

// badTokens cannot be given to WithToken or Resume.
var badTokens = []string{"", strings.Repeat("x", 513), "a\nb", "\x1f", "a\u0085b"}

func TestALockIsKeptUnderTheTokenOfItsCallerWhoIsToldThatItHasIt(t *testing.T) {
	shows(t, "L7", "L8", "Given tokens", "empty token can extend")
	q := shared(t, 3)
	ctx, m, other := t.Context(), q.manager(t, redlock.Config{}), q.manager(t, unhurried)
	mine := redlock.WithToken("mine")
	lock := q.lock(t, m, mine)
	if lock.Token() != "mine" {
		t.Errorf("its token is %q", lock.Token())
	}
	for _, contender := range []*redlock.Manager{m, other} {
		_, err := contender.TryLock(ctx, lock.Resource(), mine)
		wantErr(t, err, redlock.ErrAlreadyHeld, redlock.ErrTaken)
		err = promptly(t, func() error { _, err := contender.Lock(context.Background(), lock.Resource(), mine); return err })
		wantErr(t, err, redlock.ErrAlreadyHeld)
	}
	q.wantEverywhere(t, lock.Resource(), "mine")
	must(t, lock.Unlock(ctx))
	q.wantFree(t, lock.Resource())
	again, err := m.Lock(ctx, lock.Resource(), mine)
	must(t, err)
	must(t, again.Unlock(ctx))

	split := q.resource(t)
	q.put(t, split, "mine", time.Minute, 0)
	q.put(t, split, "someone", time.Minute, 1, 2)
	_, err = m.TryLock(ctx, split, mine)
	wantErr(t, err, redlock.ErrTaken)
	wantNot(t, err, redlock.ErrAlreadyHeld)
	q.want(t, split, "mine", "someone", "someone")

	empty := q.resource(t)
	q.put(t, empty, "", time.Minute, 0, 1, 2)
	for _, token := range badTokens {
		_, err := m.TryLock(ctx, empty, redlock.WithToken(token))
		wantBad(t, err, "token", "")
		_, err = m.Resume(ctx, empty, token)
		wantBad(t, err, "token", "")
	}
	wantBad(t, m.Extend(ctx, new(redlock.Lock), 0), "lock", "")
}

func TestARandomTokenHas128BitsOfItsOwn(t *testing.T) {
	shows(t, "L7", "H11")
	q := shared(t, 3)
	m, seen := q.manager(t, redlock.Config{}), map[string]bool{}
	for range 20 {
		lock := q.lock(t, m)
		random, _, _ := strings.Cut(lock.Token(), "@")
		if bits, err := hex.DecodeString(random); err != nil || len(bits) < 16 || seen[random] {
			t.Errorf("%q is no token of its own (%v)", lock.Token(), err)
		}
		seen[random] = true
		must(t, lock.Unlock(t.Context()))
	}
}

func TestTheNodesKeepALockForItsTTLInWholeMilliseconds(t *testing.T) {
	shows(t, "L9", "Numbers", "TTL truncated to 0 deletes the key")
	q := shared(t, 3)
	for _, c := range []struct{ config, option, want time.Duration }{
		{0, 0, 10 * time.Second},
		{40 * time.Second, 0, 40 * time.Second},
		{40 * time.Second, 90*time.Second - 1, 90 * time.Second},
	} {
		m, err := redlock.New(redlock.Config{Nodes: q.nodes, TTL: c.config, NodeTimeout: patience})
		must(t, err)
		lock := q.lock(t, m, redlock.WithTTL(c.option))
		if left := q.keptFor(t, lock.Resource(), 0); lock.TTL() != c.want || left > c.want || left < c.want/2 {
			t.Errorf("%+v: its TTL is %v, and a node keeps it for %v", c, lock.TTL(), left)
		}
		wantBad(t, lock.Extend(t.Context(), time.Nanosecond), "ttl", "")
		wantHeld(t, lock)
		mustClose(t, m)
	}
}

func TestALockWithoutExpiryIsValidUntilItIsUnlocked(t *testing.T) {
	shows(t, "L10", "Do", "Numbers")
	q := shared(t, 3)
	ctx, m := t.Context(), q.manager(t, redlock.Config{TTL: time.Second})
	resource := q.resource(t)
	err := m.Do(ctx, resource, func(ctx context.Context, lock *redlock.Lock) error {
		eventually(t, func() error {
			for i := range q.servers {
				if left := q.keptFor(t, resource, i); left != -1 {
					return fmt.Errorf("node %d keeps it for %v", i, left)
				}
			}
			return nil
		})
		if lock.TTL() != 0 || !lock.Until().IsZero() || lock.Remaining() != math.MaxInt64 {
			t.Errorf("its TTL is %v, it ends at %v, %v remain", lock.TTL(), lock.Until(), lock.Remaining())
		}
		wantErr(t, lock.Extend(ctx, 0), redlock.ErrNoExpiry)
		wantErr(t, lock.ExtendBy(ctx, time.Minute), redlock.ErrNoExpiry)
		q.drop(t, resource, 0)
		eventually(t, func() error { // the lock is confirmed all the time, and healed
			if left := q.keptFor(t, resource, 0); left != -1 {
				return fmt.Errorf("the node that has lost it keeps it for %v", left)
			}
			return nil
		})
		wantHeld(t, lock)
		return nil
	}, redlock.WithNoExpiry())
	must(t, err)
	q.wantFree(t, resource)
}

func TestOtherClientsSeeAPlainSETUnderTheResourcesNameAndItsPrefix(t *testing.T) {
	shows(t, "L11", "L12")
	q := shared(t, 3)
	ctx, log := t.Context(), new(notes)
	sets := make(chan []string, 10)
	q.proxies[0].Handle(func(m proxy.Message) proxy.Action {
		if m.Direction == proxy.ToServer && m.Name == "SET" {
			sets <- m.Args
		}
		return proxy.Pass
	})
	for _, prefix := range []string{"", "lock:"} {
		m := q.open(t, redlock.Config{KeyPrefix: prefix, TTL: time.Minute},
			redlock.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
		resource := q.resource(t)
		lock, err := m.Lock(ctx, resource, redlock.WithCarry("order-4711"))
		must(t, err)
		q.wantEverywhere(t, prefix+resource, lock.Token())
		plain := []string{"SET", prefix + resource, lock.Token(), "NX", "PX", "60000"}
		if home().Name != servers.Redis60.Name {
			plain = append(plain, "GET")
		}
		if sent := await(t, sets); !slices.Equal(sent, plain) {
			t.Errorf("the node was sent %q, want %q", sent, plain)
		}
		if lock.Carry() != "order-4711" || lock.Resource() != resource {
			t.Errorf("the lock of %q carries %v", lock.Resource(), lock.Carry())
		}
		q.put(t, prefix+resource, "thief", time.Minute, 0, 1, 2)
		wantErr(t, lock.Extend(ctx, 0), redlock.ErrLost)
		eventually(t, func() error {
			if text := log.String(); !strings.Contains(text, "order-4711") {
				return fmt.Errorf("what the lock carries is not in the log: %s", text)
			}
			return nil
		})
	}
}
