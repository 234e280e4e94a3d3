package docs_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// clusterACL returns the documented user with the permissions for a cluster.
func clusterACL(t *testing.T) string {
	t.Helper()
	rules := []string{strings.TrimPrefix(pages.Blocks(t, root, "acl")[0].Text, "ACL SETUSER ")}
	for _, row := range pages.Rows(t, root, "Feature", "Additional permissions") {
		if strings.Contains(strings.ToLower(row[0]), "cluster") {
			rules = append(rules, pages.Spans(row[1])[0])
		}
	}
	return strings.Join(rules, " ")
}

// On a cluster, the documented user can lock, fence, wait and notify without a denial.
func TestACL_Cluster(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	cluster := servers.StartCluster(t, servers.Redis70, servers.ClusterOptions{
		Member: servers.Options{Users: []string{clusterACL(t)}}, NoReplicas: true,
	})
	cfg := redlock.Config{
		Nodes:     []redlock.Node{{Cluster: cluster.Addrs(), Username: "locker", Password: "secret"}},
		KeyPrefix: "lock:",
	}
	holder, holderErr := redlock.New(cfg)
	waiter, waiterErr := redlock.New(cfg)
	if err := errors.Join(holderErr, waiterErr); err != nil {
		t.Fatal(err)
	}
	defer holder.Close(ctx)
	defer waiter.Close(ctx)

	lock, err := holder.TryLock(ctx, "report", redlock.WithFence())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := waiter.Lock(ctx, "report", redlock.WithAttempts(3)); !errors.Is(err, redlock.ErrTaken) {
		t.Errorf("got %v, want ErrTaken", err)
	}
	if err := errors.Join(lock.Extend(ctx, 0), lock.Unlock(ctx), holder.Ping(ctx)); err != nil {
		t.Error(err)
	}
	for _, server := range cluster.Servers {
		denials, err := server.Client.ACLLog(ctx, 100).Result()
		if err != nil {
			t.Fatal(err)
		}
		for _, denial := range denials {
			t.Errorf("%s was denied", denial.Object)
		}
	}
}
