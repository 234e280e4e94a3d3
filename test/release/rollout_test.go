package release_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
	"github.com/redlock-go/redlock/test/internal/versions"
)

// eachOrder runs a test for each released version and the current one, in both orders.
func eachOrder(t *testing.T, test func(t *testing.T, first, second string)) {
	t.Helper()
	for _, version := range versions.Released() {
		t.Run(version[:7]+" first", func(t *testing.T) {
			t.Parallel()
			test(t, version, versions.Current)
		})
		t.Run(version[:7]+" second", func(t *testing.T) {
			t.Parallel()
			test(t, versions.Current, version)
		})
	}
}

// bothWays is like eachOrder, but passes the programs of the versions.
func bothWays(t *testing.T, test func(t *testing.T, first, second string)) {
	t.Helper()
	eachOrder(t, func(t *testing.T, first, second string) { test(t, program(t, first), program(t, second)) })
}

func startNodes(t *testing.T) (three []*servers.Server, uris string) {
	t.Helper()
	three = servers.StartN(t, servers.Default, 3, servers.Options{})
	return three, fmt.Sprintln(three[0].URI(), three[1].URI(), three[2].URI())
}

// Old and current processes exclude and wake each other, and resume each other's locks.
func TestRollout_ShareLocks(t *testing.T) {
	t.Parallel()
	_, nodes := startNodes(t)
	bothWays(t, func(t *testing.T, first, second string) {
		for _, flags := range []string{"", "-given", "-forever", "-given -forever", "-fenced", "-fenced -given"} {
			t.Run(flags, func(t *testing.T) {
				args := append(strings.Fields(flags), t.Name(), nodes)
				share(t, start(t, first, args...), start(t, second, args...))
			})
		}
	})
}

// Old and current processes that all loop on one lock each get turns.
func TestRollout_NoStarvation(t *testing.T) {
	t.Parallel()
	_, nodes := startNodes(t)
	for _, version := range versions.Released() {
		t.Run(version[:7], func(t *testing.T) {
			args := []string{"-defaults", t.Name(), nodes}
			var all []*process
			for _, path := range slices.Repeat([]string{program(t, versions.Current), program(t, version)}, 3) {
				all = append(all, start(t, path, args...))
			}
			for _, p := range all {
				p.send("loop")
			}
			for i, p := range all {
				require.Equal(t, fmt.Sprint("the reply of process ", i), p.reply(), "served")
			}
		})
	}
}

// Readers of two versions hold together. Each excludes the writers of the other version, and is excluded by them.
func TestRollout_Readers(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		long := start(t, first, "-shared", "a", nodes)
		short := start(t, second, "-shared", "a", nodes)
		writer := start(t, second, "a", nodes)
		longToken := long.acquire()
		awaitKey(t, three, "a", 1)
		shortToken := short.acquire()
		long.expect("extend", longToken)
		short.expect("extend", shortToken)
		writer.expect("try", "taken by readers")

		short.expect("unlock", shortToken)
		writer.expect("try", "taken by readers")
		writer.expect("wait", "waiting")
		long.expect("extend", longToken)
		long.expect("unlock", longToken)
		token := writer.token()

		long.expect("try", "taken by "+token)
		long.expect("wait", "waiting")
		writer.expect("extend", token)
		writer.expect("unlock", token)
		long.token()
	})
}

// Clients with a hook that prefixes keys lock the same key in both versions.
func TestRollout_PrefixHook(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, first, second string) {
		three, nodes := startNodes(t)
		args := []string{"-hook=app:", "job", nodes}
		holder, other := start(t, first, args...), start(t, second, args...)
		token := holder.acquire()
		awaitKey(t, three, "app:job", 1)
		other.expect("try", "taken by "+token)
		holder.expect("extend", token)
		holder.expect("unlock", token)
		awaitKey(t, three, "app:job", 0)
	})
}

// One version does not repeat a run of a Job or a Once that the other has marked.
func TestRollout_Marks(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, first, second string) {
		_, nodes := startNodes(t)
		a, b := start(t, first, "report", nodes), start(t, second, "report", nodes)
		for _, command := range []string{"job 2027-01", fmt.Sprint("period ", time.Now().Unix()), "once"} {
			a.expect(command, "true <nil>")
			b.expect(command, "false <nil>")
		}
		b.expect("job 2027-02", "true <nil>")
	})
}

// The previous release reads the status of a canceled run, which is interrupted but has an end, and counts on from it.
func TestRollout_Status(t *testing.T) {
	t.Parallel()
	_, nodes := startNodes(t)
	current := start(t, versions.Build(t, versions.Current, "testdata/status"), nodes)
	previous := start(t, versions.Build(t, versions.Previous, "testdata/status"), nodes)
	current.expect("cancel a", "true")
	previous.expect("status", "a interrupted, ended: true, failures: 1, error: <nil>")
	previous.expect("fail b", "true")
	current.expect("status", "b failed, ended: true, failures: 2, error: <nil>")
}

// One version skips a trigger of gocron that the other has run, also once that has left, and then takes over.
func TestRollout_Gocron(t *testing.T) {
	t.Parallel()
	for adapter, mark := range map[string]string{
		"locker": "gocron:started:job:job", "elector": "gocron:started:leader:app:job:job",
	} {
		t.Run(adapter, func(t *testing.T) {
			t.Parallel()
			eachOrder(t, func(t *testing.T, first, second string) {
				three, nodes := startNodes(t)
				scheduler := func(version string) *process {
					return start(t, versions.BuildIn(t, version, "gocronredlock", "testdata/gocron"), adapter, nodes)
				}
				owner := scheduler(first)
				owner.expect("run", "success")
				awaitKey(t, three, mark, 1)
				scheduler(second).expect("run", "skip")
				owner.expect("stop", "<nil> <nil>")
				scheduler(second).expect("run", "skip")
				for _, s := range three { // as if the mark had expired
					require.NoError(t, s.Client.Del(t.Context(), mark).Err())
				}
				scheduler(second).expect("run", "success")
			})
		})
	}
}

// share hands a lock over to the second process, kills that, and resumes the lock in the first.
func share(t *testing.T, first, second *process) {
	t.Helper()
	extended := func(token string) string {
		if strings.Contains(t.Name(), "-forever") {
			return "no expiry"
		}
		return token
	}
	token := first.acquire()
	second.expect("try", "taken by "+token)
	second.expect("wait", "waiting")
	first.expect("extend", extended(token))
	first.expect("unlock", token)
	token = second.token()
	second.kill()
	first.expect("resume "+token, token)
	first.expect("extend", extended(token))
	first.expect("unlock", token)
}

// awaitKey waits until EXISTS returns want on every server.
func awaitKey(t *testing.T, all []*servers.Server, key string, want int64) {
	t.Helper()
	for _, s := range all {
		require.Eventually(t, func() error {
			if got, err := s.Client.Exists(t.Context(), key).Result(); got != want || err != nil {
				return fmt.Errorf("EXISTS %s on %s = %d, %v; want %d", key, s.Addr, got, err, want)
			}
			return nil
		})
	}
}
