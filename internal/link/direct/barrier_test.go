package direct

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// Once a reply settles the commands of an older connection, none of them takes effect. Without the ACL
// permissions for the barrier, replies settle them only after the TTL.
func TestBarrier_OldConnection(t *testing.T) {
	const ttl = 10 * time.Second
	for denied, allowed := range map[string]bool{"monitor": true, "client|kill": false, "info": false} {
		t.Run(denied, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				r.server.Deny(denied)
				proceed := make(chan struct{})
				on("SET", fakeredis.Action{Until: proceed})(r.server)
				lost := r.mustSend("SET", "k", "v", "PX", "10000")
				faketime.Sleep(2 * time.Second)
				require.Equal(t, "Unknown of the delayed SET", lost.result().Unknown, true)
				if first := r.mustSend("PING").result(); first.Err != nil || first.Settles(ttl) != allowed {
					t.Errorf("with %s denied: PING = %+v, want a reply with Settles = %v", denied, first, allowed)
				}
				close(proceed)
				synctest.Wait()
				if executed := r.server.Exists("k"); executed == allowed {
					t.Errorf("with %s denied: SET executed = %v, want %v", denied, executed, !allowed)
				}
				faketime.Sleep(ttl + 2*time.Second)
				if last := r.mustSend("PING").result(); !last.Settles(ttl) || r.server.Exists("k") {
					t.Errorf("with %s denied, after the TTL: Settles = %v and keys = %q, want true and none",
						denied, last.Settles(ttl), r.server.Keys())
				}
			})
		})
	}
}
