package goredis

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/link"
)

// executeOnMaster sends a pipeline that ends with WAIT, which covers only its own connection. The
// cluster client would send WAIT to any master, so this uses the master's client, and follows one
// redirect itself. The handler retries what is still redirected afterwards.
// A master's client runs only the hooks that were added through OnNewNode.
func (t *Transport) executeOnMaster(pl *pipeline, r *route, commands []pipelinedCommand) {
	master, err := r.cluster.MasterForKey(pl.ctx, commands[0].key)
	if err != nil {
		for i := range commands {
			commands[i].result = link.Result{Err: link.Sanitize(err)}
		}
		return
	}
	t.roundTrip(pl, master, commands, nil)
	redirected := make(map[redirect][]int)
	for i := range commands {
		if reply := &commands[i].result.Reply; reply.HasCode("MOVED ", "ASK ") {
			to := parseRedirect(reply, master)
			redirected[to] = append(redirected[to], i)
		}
	}
	// A check ends its pipeline, and must not overtake the acquires for which it counts.
	byLastCommand := func(a, b redirect) int { return slices.Max(redirected[a]) - slices.Max(redirected[b]) }
	for _, to := range slices.SortedFunc(maps.Keys(redirected), byLastCommand) {
		t.follow(pl, r, master, to, commands, redirected[to])
	}
}

type redirect struct {
	address string
	ask     bool
}

// parseRedirect interprets a MOVED or ASK. An empty host means that of the server that has sent it.
func parseRedirect(reply *link.Reply, from *redis.Client) redirect {
	words := strings.Fields(string(reply.Text))
	host, port := words[len(words)-1], ""
	if i := strings.LastIndexByte(host, ':'); i >= 0 { // an IPv6 address has no brackets
		host, port = strings.Trim(host[:i], "[]"), host[i+1:]
	}
	if host == "" {
		host = link.HostOf(from.Options().Addr)
	}
	return redirect{address: net.JoinHostPort(host, port), ask: reply.HasCode("ASK ")}
}

// follow sends the commands with the given indexes to the master that a redirect names.
func (t *Transport) follow(
	pl *pipeline, r *route, from *redis.Client, to redirect, all []pipelinedCommand, indexes []int,
) {
	target := r.masterAt(pl.ctx, to.address)
	if target == nil { // CLUSTER SLOTS omits a master until it has received its first slot
		target = r.newMember(from, to.address)
		target.AddHook(greeter{transport: t})
		defer func() { _ = target.Close() }()
	}
	var before []string
	if to.ask {
		before = []string{"ASKING"}
	}
	var commands []pipelinedCommand
	for _, i := range indexes {
		commands = append(commands, all[i])
	}
	t.roundTrip(pl, target, commands, before)
	for j, i := range indexes {
		all[i].result = commands[j].result
		all[i].result.Redirected = true
	}
}

// masterAt reloads the slot map and returns the master with the given address, or nil.
func (r *route) masterAt(ctx context.Context, address string) *redis.Client {
	var found atomic.Pointer[redis.Client]
	_ = r.cluster.ForEachMaster(ctx, func(_ context.Context, master *redis.Client) error {
		if master.Options().Addr == address {
			found.Store(master)
		}
		return nil
	})
	return found.Load()
}

// newMember returns a client for address with the settings of another member's client.
func (r *route) newMember(like *redis.Client, address string) *redis.Client {
	options := *like.Options()
	options.Addr = address
	options.MinIdleConns = 0
	options.PipelineMinIdleConns = 0
	options.PushNotificationProcessor = nil
	options.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	return r.cluster.Options().NewClient(&options)
}
