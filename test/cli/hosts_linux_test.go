//go:build full

package cli_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A host name is refused if it lists several masters whose addresses have an IPv6 zone. Only a hosts file can
// give them one, so the servers and the command have their own namespaces. The test runs alone, because a
// manager waits only briefly for the other addresses.
func TestHosts_IPv6Zone(t *testing.T) {
	loopback.NeedIPv6(t)
	b := newSerialBed(t, 0)
	server, err := servers.Installed.Program()
	require.NoError(t, err)
	require.NoError(t, os.Symlink(server, filepath.Join(b.dir, "server")))
	b.write("hosts", "fe80::1%lo one both\nfe80::2%lo both\n")
	b.write("script", `mount --bind hosts /etc/hosts
		ip link set lo up
		for n in 1 2; do
			ip address add fe80::$n/64 dev lo nodad
			./server --bind fe80::$n%lo --protected-mode no --save '' >log$n &
			until grep -qs 'Ready to accept' log$n; do kill -0 $!; sleep 0.01; done
		done
		REDLOCK_NODES=one redlock run job echo granted
		REDLOCK_NODES=both redlock run job echo granted again`)
	b.run(b.container()+"--net sh -e script", 78, "granted\n", "is a load balancer")
}
