package contract_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// commands are said to a node in memory and to real servers, in this order.
var commands = [][]any{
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

// Users test their services on nodes in memory, and so does most of this library.
func TestANodeInMemoryAnswersAsRealServersDo(t *testing.T) {
	const node = "10.0.0.1:6379"
	nodes := fakeredis.NewNet()
	nodes.Start(t, node)
	want := answers(t, node, nodes.DialContext)
	for _, kind := range servers.All()[1:] { // Redis 6.0 has other words for some errors
		t.Run(kind.Name, func(t *testing.T) {
			t.Parallel()
			server := servers.Start(t, kind, servers.Options{})
			for i, got := range answers(t, server.Addr, nil) {
				if got != want[i] {
					t.Errorf("%.60q: it says %s, and in memory %s", fmt.Sprint(commands[i]...), got, want[i])
				}
			}
		})
	}
}

// answers are those of a server to the commands; of errors the first sentence,
// without their place in a script.
func answers(
	t *testing.T, addr string, dial func(ctx context.Context, network, addr string) (net.Conn, error),
) []string {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr, Dialer: dial, Protocol: 2, ClientName: "me"})
	defer client.Close()
	conn := client.Conn()
	defer conn.Close()
	var all []string
	for _, command := range commands {
		answer, err := conn.Do(t.Context(), command...).Result()
		sentence, _, _ := strings.Cut(fmt.Sprint(answer, " ", err), ".")
		text, _, _ := strings.Cut(sentence, " script: ")
		all = append(all, text)
	}
	return all
}
