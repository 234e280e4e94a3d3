package integration

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// conformanceCommands are sent to the in-memory server and to real servers, in this order.
var conformanceCommands = [][]any{
	{"SET", "k", "mine", "NX", "PX", 60000},
	{"SET", "k", "other", "NX", "PX", 60000},
	{"EVAL", scripts.Acquire, 1, "k", "mine", 60000, 0, 0, 0},
	{"EVAL", scripts.Acquire, 1, "k", "mine", 60000, 1, 0, 0},
	{"EVAL", scripts.Extend, 1, "k", "mine", 90000},
	{"EVAL", scripts.Extend, 1, "k", "other", 90000},
	{"EVAL", scripts.Extend, 1, "k", "other", -1},
	{"EVAL", scripts.Extend, 1, "k", "mine", -1},
	{"EVAL", scripts.Acquire, 1, "k", "other", 60000, 0, 0, 0},
	{"EVAL", scripts.Look, 1, "k", "mine"},
	{"EVAL", scripts.Look, 1, "nothing", ""},
	{"EVAL", scripts.Release, 1, "k", "other", "0"},
	{"EVAL", scripts.Release, 1, "k", "mine", "0"},
	{"EVAL", scripts.Release, 1, "k", "mine", "0"},
	{"EVAL", scripts.Acquire, 1, "k", "mine", 60000, 0, 0, 0},
	{"SCRIPT", "LOAD", scripts.Release},
	{"EVALSHA", strings.Repeat("0", 40), 1, "k"},
	{"PEXPIRE", "k", 0},
	{"GET", "k"},
	{"HSET", "hash", "a", "b"},
	{"GET", "hash"},
	{"EVAL", scripts.Release, 1, "hash", "mine", "0"},
	{"ROLE"},
	{"CLIENT", "KILL", "ID", 999999},
	{"AUTH", "unasked"},
	{"AUTH", "nobody", "x"},
	{"SELECT", 16},
}

// The in-memory server, on which most tests of the library and of its users run, replies as real
// servers do.
func TestFakeredis_Conformance(t *testing.T) {
	t.Parallel()
	const node = "10.0.0.1:6379"
	nodes := fakeredis.NewNet()
	nodes.Start(t, node)
	want := conformanceReplies(t, node, nodes.DialContext)
	// Redis 6.0 words some errors differently.
	kinds := slices.DeleteFunc(servers.All(), func(kind servers.Kind) bool { return kind.Name == servers.Redis60.Name })
	onEachKind(t, kinds, func(t *testing.T, kind servers.Kind) {
		server := servers.Start(t, kind, servers.Options{})
		for i, got := range conformanceReplies(t, server.Addr, nil) {
			if got != want[i] {
				t.Errorf("%.60q = %s, but %s in memory", fmt.Sprint(conformanceCommands[i]...), got, want[i])
			}
		}
	})
}

// The in-memory cluster redirects commands as a real one does, in each step of a migration.
func TestFakeredis_Redirects(t *testing.T) {
	t.Parallel()
	actual := servers.StartCluster(t, servers.Default, servers.ClusterOptions{NoReplicas: true})
	nodes := fakeredis.NewNet()
	fake := nodes.StartCluster(t, len(actual.Masters))
	var actualMembers, fakeMembers []*redis.Client
	var realToFake []string // pairs of addresses
	for i, shard := range fake.Shards() {
		client := redis.NewClient(&redis.Options{Addr: shard.Master().Address(), Dialer: nodes.DialContext, Protocol: 2})
		defer client.Close()
		fakeMembers = append(fakeMembers, client)
		actualMembers = append(actualMembers, actual.Masters[i].Client)
		realToFake = append(realToFake, actual.Masters[i].Addr, shard.Master().Address())
	}
	compare := func(step, wantCode string) {
		t.Helper()
		got := strings.NewReplacer(realToFake...).Replace(redirectReplies(t, actualMembers))
		if want := redirectReplies(t, fakeMembers); got != want || !strings.Contains(got, wantCode) {
			t.Fatalf("%s, want the same replies, with %s. Real:\n%s\nIn memory:\n%s", step, wantCode, got, want)
		}
	}

	require.NoError(t, actualMembers[0].Set(t.Context(), "{b}old", "v", 0).Err())
	require.NoError(t, fakeMembers[0].Set(t.Context(), "{b}old", "v", 0).Err())
	compare("before the migration", "CROSSSLOT")
	actualMigration := actual.MigrateTo(t, "{b}", actual.Masters[1])
	fakeMigration := fake.Migrate("{b}", fake.Shards()[1])
	compare("at its start", "TRYAGAIN")
	actualMigration.MoveKeys(t)
	fakeMigration.MoveKeys()
	compare("after the keys have moved", "ASK")
	actualMigration.Finish(t)
	fakeMigration.Finish()
	compare("after the migration", "MOVED")
}

// redirectReplies returns each member's replies to reads of one slot, without and with ASKING.
func redirectReplies(t *testing.T, members []*redis.Client) string {
	var replies strings.Builder
	for i, member := range members {
		for _, before := range []string{"PING", "ASKING"} {
			for _, command := range [][]any{
				{"GET", "{b}old"},
				{"GET", "{b}new"},
				{"EVAL", "return 1", 2, "{b}old", "{b}new"},
				{"EVAL", "return 1", 2, "{b}old", "{a}"},
			} {
				pipe := member.Pipeline()
				pipe.Do(t.Context(), before)
				reply := pipe.Do(t.Context(), command...)
				_, _ = pipe.Exec(t.Context()) // the error is that of reply
				fmt.Fprintln(&replies, i, before, command, reply.Val(), reply.Err())
			}
		}
	}
	return replies.String()
}

// conformanceReplies returns the replies of a server to conformanceCommands. It shortens an error
// to its first sentence, without its position in a script.
func conformanceReplies(
	t *testing.T, addr string, dial func(ctx context.Context, network, addr string) (net.Conn, error),
) []string {
	t.Helper()
	client := redis.NewClient(&redis.Options{
		Addr: addr, Dialer: dial, Protocol: 2, ClientName: "me", ReadTimeout: longTimeout,
	})
	defer client.Close()
	conn := client.Conn()
	defer conn.Close()
	var all []string
	for _, command := range conformanceCommands {
		answer, err := conn.Do(t.Context(), command...).Result()
		sentence, _, _ := strings.Cut(fmt.Sprint(answer, " ", err), ".")
		text, _, _ := strings.Cut(sentence, " script: ")
		all = append(all, text)
	}
	return all
}
