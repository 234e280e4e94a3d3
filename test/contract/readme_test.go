package contract_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const root = "../.."

func TestTheACLIsAllThatALockNeedsAndEachPartIsNeededForWhatItsTableSays(t *testing.T) {
	rows, lists := pages.Rows(t, root, "Missing permission", "Effect"), pages.Blocks(t, root, "acl")
	if len(lists) != 1 {
		t.Fatalf("there are %d lists of rights, and one is tried out", len(lists))
	}
	for _, kind := range servers.All()[1:] { // Redis 6.0 knows no rights to channels and to a part of a command
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			rights, _ := strings.CutPrefix(lists[0].Text, "ACL SETUSER ")
			u := &user{t: t, server: servers.Start(t, kind, servers.Options{Users: []string{rights}})}
			if err := u.server.Client.Set(t.Context(), "lock:held", "by somebody", 0).Err(); err != nil {
				t.Fatal(err)
			}
			u.wantLost("nothing", "")
			refused, err := u.server.Client.ACLLog(t.Context(), 100).Result()
			for _, entry := range refused {
				if entry.Object != "client|setinfo" { // docs/operations.md says so of it
					t.Errorf("%s is refused", entry.Object)
				}
			}
			if err != nil {
				t.Error(err)
			}
			var named []string
			for _, row := range rows {
				for _, command := range pages.Spans(row[0]) {
					named = append(named, "+"+command)
					u.acl("-" + command)
					u.wantLost(command, row[1])
					u.acl("+" + command)
				}
			}
			given := regexp.MustCompile(`\+\S+`).FindAllString(rights, -1)
			if slices.Sort(given); !slices.Equal(slices.Sorted(slices.Values(named)), given) {
				t.Errorf("the table has %q, and given are %q", named, given)
			}
		})
	}
}

// user is a user with these rights, on a server.
type user struct {
	t      *testing.T
	server *servers.Server
	locks  int
}

// acl changes the user's rights.
func (u *user) acl(rule string) {
	u.t.Helper()
	if err := u.server.Client.Do(u.t.Context(), "ACL", "SETUSER", "locker", rule).Err(); err != nil {
		u.t.Fatal(err)
	}
}

// wantLost wants what a cell of the table says to be lost, and nothing else. Without
// the lock itself, nothing else can be tried.
func (u *user) wantLost(right, cell string) {
	u.t.Helper()
	for _, use := range uses {
		err := u.try(use.try)
		if strings.Contains(cell, use.name) != (err != nil) {
			u.t.Errorf("without %s: %s: got %v, and the table says: %s", right, use.name, err, cell)
		}
		if err != nil && use.name == uses[0].name {
			return
		}
	}
}

// try runs use with a manager that connects anew, and a resource that is new.
func (u *user) try(use func(ctx context.Context, m *redlock.Manager, resource string) error) error {
	u.t.Helper()
	nodes, err := redlock.ParseNodes("redis://locker:secret@" + u.server.Addr)
	if err != nil {
		u.t.Fatal(err)
	}
	// A busy machine must not look like a missing right.
	m, err := redlock.New(redlock.Config{Nodes: nodes, KeyPrefix: "lock:", NodeTimeout: 2 * time.Second})
	if err != nil {
		u.t.Fatal(err)
	}
	ended, cancel := context.WithCancel(u.t.Context())
	cancel()
	defer m.Close(ended) // where del is missing, keys stay: nobody needs to wait for them
	u.locks++
	return use(u.t.Context(), m, fmt.Sprint("report-", u.locks))
}

// uses are what is made of locks, by the words of the table.
var uses = []struct {
	name string
	try  func(ctx context.Context, m *redlock.Manager, resource string) error
}{
	{"Locking fails", func(ctx context.Context, m *redlock.Manager, resource string) error {
		lock, err := m.TryLock(ctx, resource)
		if err != nil {
			return err
		}
		return errors.Join(lock.Extend(ctx, 2*lock.TTL()), lock.Unlock(ctx), m.Ping(ctx))
	}},
	{"`IsLocked`", func(ctx context.Context, m *redlock.Manager, resource string) error {
		_, err := m.IsLocked(ctx, resource)
		return err
	}},
	{"`Lock`", func(ctx context.Context, m *redlock.Manager, _ string) error {
		// A waiter's second question is another one than its first.
		if _, err := m.Lock(ctx, "held", redlock.WithAttempts(2)); !errors.Is(err, redlock.ErrTaken) {
			return err
		}
		return nil
	}},
	{"`Inspect`", func(ctx context.Context, m *redlock.Manager, _ string) error {
		_, err := m.Inspect(ctx, "held")
		return err
	}},
	{"`Resume`", func(ctx context.Context, m *redlock.Manager, _ string) error {
		if _, err := m.Resume(ctx, "held", "a token"); !errors.Is(err, redlock.ErrNotHeld) {
			return err
		}
		return nil
	}},
	{"`ForceUnlock`", func(ctx context.Context, m *redlock.Manager, resource string) error {
		_, err := m.TryLock(ctx, resource)
		return errors.Join(err, m.ForceUnlock(ctx, resource))
	}},
	{"`WithNoExpiry`", func(ctx context.Context, m *redlock.Manager, resource string) error {
		lock, err := m.TryLock(ctx, resource, redlock.WithNoExpiry())
		if err != nil {
			return err
		}
		return lock.Unlock(ctx)
	}},
}

// releasedACL is what the versions without a queue have documented.
const releasedACL = "locker on >secret resetchannels &redlock:released:* ~lock:* +set +get +getrange +del +pttl " +
	"+pexpire +persist +exists +eval +evalsha +script|load +publish +subscribe +unsubscribe +ping +hello " +
	"+info +client|kill"

// The documented ACL allows the queue. With that of earlier versions, a notification wakes the waiter.
func TestACL_Waiting(t *testing.T) {
	documented := strings.TrimPrefix(pages.Blocks(t, root, "acl")[0].Text, "ACL SETUSER ")
	for rights, queued := range map[string]int{documented: 1, releasedACL: 0} {
		for _, kind := range servers.All()[1:] {
			t.Run(fmt.Sprint(kind.Name, "/queued=", queued), func(t *testing.T) {
				t.Parallel()
				u := &user{t: t, server: servers.Start(t, kind, servers.Options{Users: []string{rights}})}
				for _, opts := range [][]redlock.LockOption{nil, {redlock.WithPermits(1)}} {
					err := u.try(func(ctx context.Context, holder *redlock.Manager, resource string) error {
						return u.try(func(_ context.Context, waiter *redlock.Manager, _ string) error {
							return u.handOver(ctx, holder, waiter, resource, queued, append(opts, redlock.WithTTL(time.Hour)))
						})
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
}

// handOver releases a lock once another manager, which never retries by itself, waits for it.
func (u *user) handOver(
	ctx context.Context, holder, waiter *redlock.Manager, resource string, queued int, opts []redlock.LockOption,
) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	lock, err := holder.TryLock(ctx, resource, opts...)
	if err != nil {
		return err
	}
	won := make(chan error, 1)
	go func() {
		never := redlock.WithBackoff(func(int) time.Duration { return time.Hour })
		won <- waiter.Do(ctx, resource, func(context.Context, *redlock.Lock) error { return nil }, append(opts, never)...)
	}()
	channel := "redlock:released:0:lock:" + lock.Resource()
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		state, _ := holder.Inspect(ctx, resource)
		if state.Waiting == queued && u.server.Client.PubSubNumSub(ctx, channel).Val()[channel] > 0 {
			break
		}
	}
	return errors.Join(ctx.Err(), lock.Unlock(ctx), <-won)
}

func TestAFenceAndTheGuardNeedTheRightsThatOperationsNames(t *testing.T) {
	t.Parallel()
	rights, more := pages.Blocks(t, root, "acl")[0].Text, ""
	for _, page := range pages.Read(t, root) {
		for _, span := range pages.Spans(page.Prose()) {
			if strings.HasPrefix(span, "~redlock:{fence} ") {
				more = span
			}
		}
	}
	user := strings.TrimPrefix(rights, "ACL SETUSER ") + " " + more
	server := servers.Start(t, servers.Redis80, servers.Options{Users: []string{user}})
	m, err := redlock.New(redlock.Config{
		Nodes:     []redlock.Node{{Host: "127.0.0.1", Port: server.Port, Username: "locker", Password: "secret"}},
		KeyPrefix: "lock:", RestartGuard: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close(t.Context())
	if err := m.Admit(t.Context()); err != nil {
		t.Fatal(err)
	}
	if lock, err := m.TryLock(t.Context(), "a", redlock.WithFence()); err != nil || lock.Fence() == 0 {
		t.Errorf("got %v, %v", lock, err)
	}
}
