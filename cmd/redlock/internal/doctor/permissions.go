package doctor

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/redlock"
)

const grantACL = `grant the "ACL permissions" of docs/deployment.md, with a key pattern that matches key_prefix`

const restoreCommands = `remove any rename-command for the commands in "ACL permissions" of docs/deployment.md`

// unknownCommand matches the errors of Redis and Valkey for a command that they lack, also inside a script.
var unknownCommand = regexp.MustCompile(`(?i)unknown (redis )?command`)

func isUnknownCommand(err error) bool { return err != nil && unknownCommand.MatchString(err.Error()) }

// checkPermissions performs the library's operations through m, which has only the node n and no restart guard.
// On a cluster, the result is a sample, because each lock reaches only the master of its slot.
func checkPermissions(ctx context.Context, m *redlock.Manager, cfg redlock.Config, n node) verdict {
	if err := exercise(ctx, m); err != nil {
		return failure(err, "check that the server accepts writes, and "+grantACL)
	}
	status := Warning
	var problems, grants []string
	note := func(err error, problem, grant string) {
		if err != nil {
			problems = append(problems, problem+": "+describe(err))
			grants = append(grants, grant)
		}
	}
	if n.infoDenied() {
		note(errors.New("the ACL denies INFO"), "a restart or a failover can give two holders", "+info")
	}
	fenceErr := exercise(ctx, m, redlock.WithFence())
	if fenceErr != nil && cfg.RestartGuard > 0 {
		status = Failed // the guard needs the same key
	}
	note(fenceErr, "fencing and restart_guard fail", "~redlock:{fence} ~redlock:{*}:fence +hget +hmget +hset +time")
	pubSub := "+publish +subscribe"
	if n.masters[0].sharded() {
		pubSub = "+spublish +ssubscribe"
	}
	note(tryNotifications(ctx, m, n, cfg.KeyPrefix), "waiters must poll", "&redlock:released:* "+pubSub)
	evalErr := tryEval(ctx, m)
	note(evalErr, "waiters cannot be shown, and flushed scripts cannot be sent again", "+eval")
	if evalErr == nil {
		note(tryQueue(ctx, m, timeout(n.config)), "waiters are not served in order", grantQueue(cfg.KeyPrefix))
	}
	note(exercise(ctx, m, redlock.WithShared()), "shared locks fail", grantReaders(cfg.KeyPrefix))
	if len(problems) > 0 {
		detail, fix := strings.Join(problems, "; "), "grant "+strings.Join(grants, " ")
		if unknownCommand.MatchString(detail) {
			fix = restoreCommands + "; if that is not enough, " + fix
		}
		return verdict{status, detail, fix}
	}
	return ok("locking, fencing, shared locks, notifications and the queue of waiters work")
}

// checkGuard locks on n with the restart guard. A node that reports a quarantine has run the guard's script.
func (n *node) checkGuard(ctx context.Context, cfg redlock.Config) {
	err := withNode(ctx, cfg, n.config, func(m *redlock.Manager) error { return exercise(ctx, m) })
	if err == nil {
		return
	}
	switch detail := describe(err); {
	case strings.Contains(detail, "quarantined until"):
		n.quarantine = verdict{Warning, detail, "wait until then; the node does not vote meanwhile"}
	case n.masters[0].clustered():
		n.permissions = verdict{Failed, detail, "remove restart_guard, and set the node's replicas"}
	case strings.Contains(detail, "the TTL exceeds"):
		n.permissions = verdict{Failed, detail, `follow "Raising the guard" in docs/operations.md`}
	default:
		n.permissions = failure(err, "grant +eval +info ~redlock:{fence} +hget +hmget +hset +time; "+
			"if the user has these permissions, the server may not support restart_guard "+seeHostedServices)
	}
}

// describe returns the cause of an error from a manager with one node. "No quorum" would suggest an
// outage, and the node's index is not the one in the user's configuration.
func describe(err error) string {
	if invalid, ok := errors.AsType[*redlock.ConfigError](err); ok {
		return invalid.Msg
	}
	if failure, ok := errors.AsType[*redlock.NodeError](err); ok {
		return failure.Err.Error()
	}
	return err.Error()
}

func grantQueue(keyPrefix string) string {
	return "~redlock:{*}:queue:" + keyPrefix + "* &redlock:turn:* +zadd +zrem +zrange +zrank +zscore +zcount"
}

func grantReaders(keyPrefix string) string { return "~redlock:{*}:readers:" + keyPrefix + "* +time" }

// tryEval returns an error if the server denies or lacks EVAL, which cached scripts do not need.
func tryEval(ctx context.Context, m *redlock.Manager) error {
	return m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error {
		if err := client.Eval(ctx, "return 1", nil).Err(); redis.IsPermissionError(err) || isUnknownCommand(err) {
			return err
		}
		return nil
	})
}

// tryQueue waits for a lock until Inspect shows the waiter. The library falls back without an error.
func tryQueue(ctx context.Context, m *redlock.Manager, limit time.Duration) error {
	lock, err := m.TryLock(ctx, probeName(), redlock.WithAutoRenew())
	if err != nil {
		return err
	}
	defer func() { _ = lock.Unlock(ctx) }()
	var waiter sync.WaitGroup
	defer waiter.Wait()
	waiting, stop := context.WithTimeout(ctx, limit)
	defer stop()
	waiter.Go(func() { _, _ = m.Lock(waiting, lock.Resource()) })
	for {
		if state, _ := m.Inspect(waiting, lock.Resource()); state.Waiting > 0 {
			return nil
		}
		select {
		case <-waiting.Done():
			return errors.New("a waiter does not appear in the queue")
		case <-time.After(25 * time.Millisecond):
		}
	}
}

func probeName() string { return "redlock-doctor:" + rand.Text() }

// exercise acquires, extends, reads and releases a lock with a unique name.
func exercise(ctx context.Context, m *redlock.Manager, opts ...redlock.LockOption) error {
	lock, err := m.TryLock(ctx, probeName(), opts...)
	if err != nil {
		return err
	}
	time.Sleep(2 * time.Millisecond) //nolint:forbidigo // within the same millisecond, Extend would need no PEXPIRE
	extendErr := lock.Extend(ctx, lock.TTL())
	_, inspectErr := m.Inspect(ctx, lock.Resource())
	_, existsErr := m.IsLocked(ctx, lock.Resource())
	unlockErr := lock.Unlock(ctx)
	return cmp.Or(extendErr, inspectErr, existsErr, unlockErr)
}

// tryNotifications uses Pub/Sub directly, because the library falls back to polling without an error.
func tryNotifications(ctx context.Context, m *redlock.Manager, n node, keyPrefix string) error {
	return m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error {
		scope, publish, subscribe := strconv.Itoa(n.config.DB), client.Publish, client.Subscribe
		if n.masters[0].clustered() {
			scope = "{0}"
		}
		if n.masters[0].sharded() {
			publish, subscribe = client.SPublish, client.SSubscribe
		}
		channel := "redlock:released:" + scope + ":" + keyPrefix + probeName()
		if err := unlessRedirect(publish(ctx, channel, "").Err()); err != nil {
			return err
		}
		subscription := subscribe(ctx, channel)
		defer func() { _ = subscription.Close() }()
		_, err := subscription.ReceiveTimeout(ctx, timeout(n.config))
		return unlessRedirect(err)
	})
}

// unlessRedirect ignores that a channel belongs to another master, which a server checks after the ACL.
func unlessRedirect(err error) error {
	if redis.HasErrorPrefix(err, "MOVED") {
		return nil
	}
	return err
}
