//go:build full

package servers

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// RunCLI runs the redis-cli or valkey-cli that comes with the kind, and returns its output.
func (k Kind) RunCLI(t testing.TB, env, args []string) string {
	t.Helper()
	launch, err := k.lookCLI()
	require.NoError(t, err)
	cli, err := launch(t.Context(), args, env, t.TempDir())
	require.NoError(t, err)
	defer func() { _ = cli.stop(t.Context()) }()
	require.NoError(t, await(t.Context(), func(context.Context) error {
		if cli.alive() {
			return errors.New("the command still runs after:\n" + cli.output())
		}
		return nil
	}))
	return cli.output()
}

func (k Kind) lookCLI() (launcher, error) {
	program := strings.Replace(k.program, "-server", "-cli", 1)
	if image, err := k.Image(); err == nil {
		return containerLauncher(image, program), nil
	}
	server, err := k.Program()
	return processLauncher(filepath.Join(filepath.Dir(server), program)), err
}
