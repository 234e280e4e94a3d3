package goredis

import (
	"bufio"
	"context"
	"maps"
	"net"
	"slices"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlock-go/redlock/internal/link"
)

// The user's cluster client asks a random member for the slot map, and can wait 25s for a silent one. Its holders would
// miss the grace period of the next master. While a shard is down and that client is stuck, the transport therefore
// recovers as it does for an address, with a new client. That stand-in has the user's options, but not the hooks.

// allowsStandInLocked reports whether another client could get the slot map sooner than the user's, and is known to use
// the same keys. If a hook or a wrapper rewrites those, a stand-in would find every held lock free, on all shards.
func (t *Transport) allowsStandInLocked() bool {
	return t.given.cluster.Options().ClusterSlots == nil && t.keyReturned && !t.keyRewritten
}

// noteKeyLocked records whether the key of a check has reached its master unchanged. A hook that rewrites only some
// keys can show that in a reply which arrives after a stand-in has taken over, and so ends its service.
func (t *Transport) noteKeyLocked(check *pipelinedCommand) {
	received, found := check.result.Reply.CheckedKey()
	if !found || t.ownsClient() { // our own client has no stand-in
		return
	}
	t.keyReturned = true
	if sent := check.args[len(check.args)-1]; received != sent { // a heartbeat is queued under another key
		t.keyRewritten = true
		if t.route.Load() != t.given {
			t.switchTo(t.given)
		}
	}
}

// trySwitchTo switches to the new client r, unless that is a stand-in and a key has come back changed meanwhile.
func (t *Transport) trySwitchTo(r *route) (switched bool) {
	t.mu.Lock()
	defer t.mu.UnlockAndRun()
	if t.ctx.Err() != nil || !t.ownsClient() && !t.allowsStandInLocked() { // the caller closes r without the mutex
		return false
	}
	t.switchTo(r)
	return true
}

// newStandIn returns a client that connects as the user's does, but only on demand and only to masters.
func (t *Transport) newStandIn(seeds []string) *route {
	options := *t.given.cluster.Options()
	options.Addrs = seeds
	options.DialerRetries = 1
	options.ContextTimeoutEnabled = true
	options.MinIdleConns, options.PipelineMinIdleConns = 0, 0
	options.ReadOnly, options.RouteByLatency, options.RouteRandomly = false, false, false
	options.PushNotificationProcessor, options.ClientSideCacheConfig, options.CommandMetadata = nil, nil, nil
	options.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	r := newOwnRoute(&options)
	r.cluster.OnNewNode(func(member *redis.Client) { member.AddHook(greeter{transport: t}) })
	return r
}

// standInSeeds returns the known masters, and then the seeds of the user's client, each in random order.
func (t *Transport) standInSeeds() []string {
	masters := t.keysByAddress("")
	delete(masters, "") // go-redis would dial its default address
	return append(shuffled(slices.Collect(maps.Keys(masters))), shuffled(t.given.cluster.Options().Addrs)...)
}

// switchBack ends the service of a stand-in when the user's client has ended a reload. A deadline would abort that
// reload, and the next could meet the silent member again.
func (t *Transport) switchBack() {
	t.given.reloadSlots(t.ctx)
	t.switchTo(t.given)
}

// A greeter is a hook for a client that has the options of the user's. It lets a dial succeed only if Redis answers a
// PING. A DialHook of the user's client may add TLS, and the credentials must then not be sent without it.
type greeter struct {
	noHook
	transport *Transport
}

func (g greeter) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := next(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if err := g.greet(conn); err != nil {
			_ = conn.Close()
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		return conn, nil
	}
}

// greet returns nil if the reply to a PING is a status or an error, such as NOAUTH.
func (g greeter) greet(conn net.Conn) error {
	ctx, cancel := context.WithTimeout(g.transport.ctx, g.transport.cfg.ConnectTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := conn.Write([]byte("*1\r\n$4\r\nPING\r\n")); err != nil {
		return err
	}
	line, err := bufio.NewReader(conn).ReadSlice('\n')
	if err == nil && line[0] != link.KindStatus && line[0] != link.KindError {
		return link.ErrProtocol
	}
	return err
}
