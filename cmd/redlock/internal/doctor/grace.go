package doctor

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/redlock"
)

// inconclusive matches the errors that concern the key, or a passing state of the server, and not the script.
var inconclusive = regexp.MustCompile(`^(MOVED|ASK|TRYAGAIN|CLUSTERDOWN|LOADING|BUSY) |^NOPERM .* to access `)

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
		if _, replied := errors.AsType[redis.Error](err); replied && !inconclusive.MatchString(err.Error()) {
			refusal.Store(new(err.Error()))
		} else if err == nil && !strings.Contains(info, "run_id:") {
			refusal.Store(new("the reply has no run_id"))
		}
		return nil
	})
	if cause := refusal.Load(); cause != nil {
		return verdict{Warning, detail + *cause, fix}
	}
	return verdict{}
}
