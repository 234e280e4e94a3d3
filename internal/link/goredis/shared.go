package goredis

import (
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/redis/go-redis/v9"
)

// shared is what all transports on one client have in common, because some programs create a manager for
// each request. It must not refer to the client.
type shared struct {
	masterLookup masterLookup
	verified     atomic.Value // a string: the last [link.BalancerCheck.Verified]
}

var sharedByClient sync.Map // from a weak.Pointer to a client, to its *shared

// sharedBy returns the state of client, which lasts until the client is garbage collected.
func sharedBy[C redis.Client | redis.ClusterClient](client *C) *shared {
	key := weak.Make(client)
	state, found := sharedByClient.LoadOrStore(key, new(shared))
	if !found {
		runtime.AddCleanup(client, sharedByClient.Delete, any(key))
	}
	return state.(*shared)
}
