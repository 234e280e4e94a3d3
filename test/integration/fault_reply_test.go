package integration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// No call fails because the servers have lost their script cache.
func TestFault_ScriptFlush(t *testing.T) {
	t.Parallel()
	q := own(t, 3, servers.Options{})
	ctx, m := t.Context(), q.manager(t, redlock.Config{})
	lock := q.lock(t, m)
	for name, call := range map[string]func() error{
		"Extend":      func() error { return lock.Extend(ctx, time.Hour) },
		"IsHeld":      func() error { _, err := lock.IsHeld(ctx); return err },
		"given token": func() error { _, err := m.TryLock(ctx, newResource(t), redlock.WithToken("mine")); return err },
		"no expiry":   func() error { _, err := m.TryLock(ctx, newResource(t), redlock.WithNoExpiry()); return err },
	} {
		for _, s := range q.servers {
			require.NoError(t, s.Client.ScriptFlush(ctx).Err())
		}
		if err := call(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, s := range q.servers {
		require.NoError(t, s.Client.ScriptFlush(ctx).Err())
	}
	require.Between(t, "Remaining", lock.Remaining(), longTTL, time.Hour)
	require.NoError(t, lock.Unlock(ctx))
	q.wantFree(t, lock.Resource())
}

// A replyFault makes a connected server reply with errors, until end is called.
type replyFault struct {
	begin func(t *testing.T, s *servers.Server) (end func())
	words string // a regular expression for the error
}

var replyFaults = map[string]replyFault{
	"OOM":        {byCommands("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"), "OOM"},
	"NOREPLICAS": {byCommands("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"), "NOREPLICAS"},
	"READONLY":   {byCommands("REPLICAOF "+absentMaster, "REPLICAOF NO ONE"), "READONLY|replica"},
	"MASTERDOWN": {byCommands(
		"CONFIG SET replica-read-only no|CONFIG SET replica-serve-stale-data no|REPLICAOF "+absentMaster,
		"REPLICAOF NO ONE"), "MASTERDOWN|replica"},
	"NOPERM for a command":   {byCommands("ACL SETUSER voter -set", "ACL SETUSER voter +set"), "NOPERM"},
	"NOPERM for a key":       {byCommands("ACL SETUSER voter resetkeys", "ACL SETUSER voter ~*"), "NOPERM"},
	"NOPERM inside a script": {byCommands("ACL SETUSER voter -get", "ACL SETUSER voter +get"), "nodes.*script"},
	"BUSY":                   {beBusy, "BUSY"},
	"LOADING":                {loadSlowly, "LOADING"},
	"MISCONF":                {failToSave, "MISCONF"},
	"max clients": {
		byCommands("CONFIG SET maxclients 1|CLIENT KILL TYPE normal SKIPME yes", "CONFIG SET maxclients 1000"),
		"max number of clients|closed the connection"}, // for a new connection, or for the old one
	"NOPERM for scripts": {byCommands("ACL SETUSER voter -evalsha -eval", "ACL SETUSER voter +evalsha +eval"),
		"evalsha"},
}

// A server that replies with errors costs its vote. With two of three, the call returns ErrNoQuorum
// with the cause for each node.
func TestFault_ErrorReplies(t *testing.T) {
	t.Parallel()
	for name, g := range replyFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := own(t, 3, servers.Options{Young: true, Users: []string{"voter on >secret ~* &* +@all"}, Config: []string{
				"lua-time-limit 50", "save 3600 1000000",
				"enable-debug-command yes", "rdbcompression no", "loading-process-events-interval-bytes 1024",
			}})
			for i := range q.nodes {
				q.nodes[i].Username, q.nodes[i].Password = "voter", "secret"
			}
			m := q.manager(t, redlock.Config{})
			require.NoError(t, m.Admit(t.Context()))
			suffer := func(node int) (end func()) {
				end = sync.OnceFunc(g.begin(t, q.servers[node]))
				t.Cleanup(end) // before the manager closes, which waits for the keys
				return end
			}
			var resource string
			tryAndUnlock := func() error {
				resource = newResource(t) // a new one: the key of the last may still be there
				lock, err := m.TryLock(t.Context(), resource)
				if err != nil {
					return err
				}
				return lock.Unlock(t.Context())
			}
			endOne := suffer(0)
			require.NoError(t, tryAndUnlock())
			endOther := suffer(1)
			err := tryAndUnlock()
			require.ErrorIs(t, err, redlock.ErrNoQuorum)
			require.NotErrorIs(t, err, redlock.ErrTaken)
			q.wantFailedNodes(t, err, 0, 1)
			if !regexp.MustCompile("(?s)(" + g.words + ").*(" + g.words + ")").MatchString(fmt.Sprint(err)) {
				t.Errorf("error = %v, want %s for both nodes", err, g.words)
			}
			endOne()
			endOther()
			q.wantVotes(t, m, 0, 1)
			q.wantFree(t, resource)
		})
	}
}

// A server that rejects writes is reported, although the other two hide it from the callers.
func TestFault_RejectionReported(t *testing.T) {
	t.Parallel()
	for fault, cause := range map[string]string{
		"OOM": "OOM", "MISCONF": "MISCONF", "NOREPLICAS": "NOREPLICAS", "NOPERM for a command": "ACL permission",
	} {
		for _, access := range []string{"URI", "client"} {
			t.Run(fault+" by "+access, func(t *testing.T) {
				t.Parallel()
				q := own(t, 3, servers.Options{
					Users: []string{"voter on >secret ~* &* +@all"}, Config: []string{"save 3600 1000000"}, Young: true,
				})
				for i, s := range q.servers {
					q.nodes[i] = parse(t, "redis://voter:secret@"+s.Addr)
					if access == "client" {
						q.nodes[i] = borrow(t, redis.NewClient(&redis.Options{Addr: s.Addr, Username: "voter", Password: "secret"}))
					}
				}
				var log syncLog
				rejections := make(chan redlock.NodeEvent, 100)
				m := q.open(t, redlock.Config{}, redlock.WithLogger(slog.New(slog.NewTextHandler(&log, nil))),
					redlock.WithHooks(redlock.Hooks{NodeRejected: func(e redlock.NodeEvent) { rejections <- e }}))
				require.NoError(t, m.Admit(t.Context()))
				t.Cleanup(replyFaults[fault].begin(t, q.servers[1]))

				require.NoError(t, cycle(t.Context(), m, newResource(t)))
				e := require.Receive(t, "the rejection", rejections)
				require.Equal(t, "Node", e.Node, q.servers[1].Addr)
				require.ErrorContains(t, e.Err, cause)
				warning := `msg="redlock: node rejects commands" node=` + e.Node + " error=" + strconv.Quote(e.Err.Error())
				if !strings.Contains(log.String(), warning) {
					t.Errorf("log = %q, want %q", log.String(), warning)
				}
			})
		}
	}
}

// byCommands returns a fault that the commands in begin cause, separated by |, and that end removes.
func byCommands(begin, end string) func(t *testing.T, s *servers.Server) func() {
	return func(t *testing.T, s *servers.Server) func() {
		send := func(command string) {
			var words []any
			for _, word := range strings.Fields(command) {
				words = append(words, word)
			}
			if err := s.Client.Do(context.Background(), words...).Err(); err != nil {
				t.Errorf("%s: %v", command, err)
			}
		}
		for command := range strings.SplitSeq(begin, "|") {
			send(command)
		}
		return func() { send(end) }
	}
}

// occupy starts a long command on s, and returns when s replies to others with the error code.
func occupy(t *testing.T, s *servers.Server, code string, command ...any) (done <-chan error) {
	t.Helper()
	client := s.Client.WithTimeout(time.Minute)
	done = async(func() error { return client.Do(context.Background(), command...).Err() })
	require.Eventually(t, func() error {
		if err := s.Client.Get(t.Context(), "any").Err(); err == nil || !strings.HasPrefix(err.Error(), code) {
			return fmt.Errorf("the server is not %s: %w", code, err)
		}
		return nil
	})
	return done
}

func beBusy(t *testing.T, s *servers.Server) func() {
	done := occupy(t, s, "BUSY", "EVAL", "while true do end", 0)
	return func() {
		_ = s.Client.Do(context.Background(), "SCRIPT", "KILL").Err()
		<-done
	}
}

func loadSlowly(t *testing.T, s *servers.Server) func() {
	ctx := context.Background()
	// With 50ms for each key, loading outlasts the test. The server replies after each 1024 bytes.
	require.NoError(t, s.Client.Do(ctx, "DEBUG", "POPULATE", 2000, "filling", 2048).Err())
	require.NoError(t, s.Client.ConfigSet(ctx, "key-load-delay", "50000").Err())
	done := occupy(t, s, "LOADING", "DEBUG", "RELOAD")
	return func() {
		if err := errors.Join(s.Client.ConfigSet(ctx, "key-load-delay", "0").Err(), <-done); err != nil {
			t.Errorf("loading: %v", err)
		}
	}
}

// failToSave puts a directory where the server is to write its data.
func failToSave(t *testing.T, s *servers.Server) func() {
	dir, err := s.Client.ConfigGet(t.Context(), "dir").Result()
	require.NoError(t, err)
	dump := filepath.Join(dir["dir"], "dump.rdb")
	require.NoError(t, os.MkdirAll(filepath.Join(dump, "obstacle"), 0o700))
	save := func(outcome string) {
		require.Eventually(t, func() error {
			_ = s.Client.BgSave(context.Background()).Err() // fails while a save is in progress
			info, err := s.Client.Info(context.Background(), "persistence").Result()
			if err == nil && !strings.Contains(info, "rdb_last_bgsave_status:"+outcome) {
				err = errors.New("rdb_last_bgsave_status is not " + outcome)
			}
			return err
		})
	}
	save("err")
	return func() {
		_ = os.RemoveAll(dump)
		save("ok")
	}
}
