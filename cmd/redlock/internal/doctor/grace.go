package doctor

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/redlock"
)

// checkGrace returns the verdict on a cluster that refuses the script with which the library identifies a master, or
// the zero verdict. The cluster is the only node of m. The result is a sample, because one master has the key.
func checkGrace(ctx context.Context, m *redlock.Manager, keyPrefix string) verdict {
	const detail = "the cluster refuses INFO in a script, so it has no grace period, " +
		"and a restart or a failover can give two holders: "
	const fix = "grant +eval +info, and remove any rename-command for them; if a hosted service refuses the script, " +
		"use another deployment, or accept a rare second holder " + seeHostedServices
	keys := []string{keyPrefix + probeName()}
	var refusal atomic.Pointer[string]
	_ = m.ForEachMaster(ctx, func(_ string, client redis.UniversalClient) error {
		info, err := client.Eval(ctx, scripts.Identify, keys).Text()
		reply := link.Reply{Kind: link.KindString, Text: []byte(info)}
		if _, isReply := errors.AsType[redis.Error](err); isReply {
			reply = link.Reply{Kind: link.KindError, Text: []byte(err.Error())}
		} else if err != nil {
			return nil // another check reports a master that does not reply
		}
		if reply.RefusesCheck() {
			refusal.Store(new(reply.RefusalCause()))
		}
		return nil
	})
	if cause := refusal.Load(); cause != nil {
		return verdict{Warning, detail + *cause, fix}
	}
	return verdict{}
}
