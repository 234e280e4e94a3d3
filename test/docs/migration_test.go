package docs_test

import (
	"context"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// The migration guide's programs for one server hold the same key during the work and then release it.
func TestMigration_Programs(t *testing.T) {
	t.Parallel()
	server := servers.Start(t, servers.Redis70, servers.Options{})
	addr = server.Addr
	for name, example := range map[string]func(){
		"redsync": Example_redsyncBefore, "from redsync": Example_redsyncAfter, "from Python": Example_pythonAfter,
	} {
		held := false
		writeReport = func(ctx context.Context) { held = server.Client.Exists(ctx, "report").Val() == 1 }
		example()
		require.Equal(t, name+": held during the work", held, true)
		left, err := server.Client.Exists(t.Context(), "report").Result()
		require.NoError(t, err)
		require.Equal(t, name+": keys left", left, 0)
	}
}
