package release_test

import (
	"context"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

// Users put these methods into interfaces of their own, so no signature may change. Unlike
// api.txt, this file is not updated by a flag.

var _ interface {
	Lock(ctx context.Context, resource string, opts ...redlock.LockOption) (*redlock.Lock, error)
	TryLock(ctx context.Context, resource string, opts ...redlock.LockOption) (*redlock.Lock, error)
	Do(
		ctx context.Context, resource string,
		fn func(context.Context, *redlock.Lock) error, opts ...redlock.LockOption,
	) error
	Extend(ctx context.Context, lock *redlock.Lock, ttl time.Duration) error
	Unlock(ctx context.Context, lock *redlock.Lock) error
	IsLocked(ctx context.Context, resource string) (bool, error)
	Resume(ctx context.Context, resource, token string, opts ...redlock.LockOption) (*redlock.Lock, error)
	Inspect(ctx context.Context, resource string) (redlock.State, error)
	ForceUnlock(ctx context.Context, resource string) error
	ForceUnlockAll(ctx context.Context, prefix string) (int, error)
	Held() []*redlock.Lock
	Ping(ctx context.Context) error
	Close(ctx context.Context) error
} = (*redlock.Manager)(nil)

var _ interface {
	Resource() string
	Token() string
	TTL() time.Duration
	Until() time.Time
	Remaining() time.Duration
	Valid() bool
	Done() <-chan struct{}
	Err() error
	Context(parent context.Context) context.Context
	Fence() uint64
	Carry() any
	Extend(ctx context.Context, ttl time.Duration) error
	ExtendBy(ctx context.Context, d time.Duration) error
	Unlock(ctx context.Context) error
	IsHeld(ctx context.Context) (bool, error)
} = (*redlock.Lock)(nil)
