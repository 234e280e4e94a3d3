//go:build full

package servers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/moby/moby/api/types/container"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/log"
)

// quiet keeps testcontainers-go from writing five lines for each container.
type quiet struct{}

// Printf drops the line.
func (quiet) Printf(string, ...any) {}

// adapt turns off the reaper of testcontainers-go, which needs an image of its own. A container
// ends with the tests anyway, see [shell]. On a machine that looks like a container itself,
// testcontainers-go would also dial a gateway in place of the loopback.
func adapt() {
	for name, value := range map[string]string{
		"TESTCONTAINERS_RYUK_DISABLED": "true",
		"TESTCONTAINERS_HOST_OVERRIDE": "localhost",
	} {
		if os.Getenv(name) == "" {
			_ = os.Setenv(name, value)
		}
	}
}

// runContainer starts a container whose only process is a shell that reads its
// commands from one pipe and answers on another, see [shell].
func runContainer(ctx context.Context, image, commands, answers string) (*testcontainers.DockerContainer, error) {
	log.SetDefault(quiet{}) // not WithLogger, which leaves the lines about Docker itself
	return testcontainers.Run(ctx, image,
		testcontainers.WithEntrypoint("sh", "-c"),
		testcontainers.WithCmd(fmt.Sprintf("exec sh <'%s' >'%s'", commands, answers)),
		// By which `make clean` finds it.
		testcontainers.WithLabels(map[string]string{"org.redlock.test": "1"}),
		testcontainers.WithConfigModifier(func(config *container.Config) {
			// Files that it writes must be removable by the test.
			config.User = fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid())
		}),
		testcontainers.WithHostConfigModifier(func(host *container.HostConfig) {
			host.NetworkMode = "host"
			host.AutoRemove = true
			temporary := filepath.Clean(os.TempDir()) // where every server has its directory
			host.Binds = []string{temporary + ":" + temporary}
		}),
	)
}
