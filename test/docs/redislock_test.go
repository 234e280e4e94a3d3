package docs_test

import (
	"errors"
	"testing"
	"time"

	"github.com/bsm/redislock"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A program that keeps its locks on one server with bsm/redislock can be changed
// while others still do.
func TestRedislockAndThisLibraryExcludeEachOtherOnOneNode(t *testing.T) {
	t.Parallel()
	server := servers.Start(t, servers.Redis80, servers.Options{})
	m, err := redlock.New(redlock.Config{
		Nodes: []redlock.Node{redlock.Client(server.Client)}, NodeTimeout: 5 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close(t.Context())
	locker := redislock.New(server.Client)

	ours, err := m.TryLock(t.Context(), "report", redlock.WithTTL(time.Minute))
	_, refused := locker.Obtain(t.Context(), "report", time.Minute, nil)
	if err != nil || !errors.Is(refused, redislock.ErrNotObtained) {
		t.Fatalf("got %v, and while we hold the lock redislock got %v", err, refused)
	}
	released := ours.Unlock(t.Context())
	theirs, err := locker.Obtain(t.Context(), "report", time.Minute, nil)
	if err := errors.Join(released, err); err != nil {
		t.Fatal(err)
	}
	if _, err := m.TryLock(t.Context(), "report"); !errors.Is(err, redlock.ErrTaken) {
		t.Errorf("while redislock holds the lock we got %v", err)
	}
	if err := theirs.Release(t.Context()); err != nil {
		t.Errorf("redislock has lost its lock: %v", err)
	}
}
