//go:build full

package servers

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/moby/moby/client"
)

// Default is the kind for a test that does not depend on the version of its server.
var Default = Redis80

// All returns the kinds for a test that runs on each supported version.
func All() []Kind { return []Kind{Redis60, Redis70, Redis80, Valkey81} }

// Flavors returns one Redis and one Valkey, for a test that is too slow to run on [All].
func Flavors() []Kind { return []Kind{Redis80, Valkey81} }

func (k Kind) look() (launcher, error) {
	image, noImage := k.Image()
	if noImage == nil {
		return containerLauncher(image, k.program), nil
	}
	path, noProgram := k.Program()
	if noProgram != nil {
		return nil, fmt.Errorf("cannot run %s: %w; %w (`make servers` gets it)", k.Name, noImage, noProgram)
	}
	return processLauncher(path), nil
}

// dockerPatience is how long Docker may take to say what it has.
const dockerPatience = 30 * time.Second

var errNoContainers = errors.New("it is not run in containers")

// Image returns the local image in which the kind runs, or why there is none.
func (k Kind) Image() (string, error) {
	switch {
	case len(k.images) == 0:
		return "", errNoContainers
	case runtime.GOOS != "linux":
		return "", errors.New("containers share the loopback of this machine on Linux only")
	}
	ctx, cancel := context.WithTimeout(context.Background(), dockerPatience)
	defer cancel()
	// Not the client of testcontainers-go: making that one fixes the settings that
	// adapt changes.
	docker, err := client.New(client.FromEnv)
	if err == nil {
		defer func() { _ = docker.Close() }()
		_, err = docker.Ping(ctx, client.PingOptions{})
	}
	if err != nil {
		return "", errors.New("no Docker answers")
	}
	for _, image := range k.images {
		if _, err := docker.ImageInspect(ctx, image); err == nil {
			adapt()
			return image, nil
		}
	}
	if ctx.Err() != nil {
		return "", fmt.Errorf("no word from Docker within %v on which images it has", dockerPatience)
	}
	return "", fmt.Errorf("there is no image %s", strings.Join(k.images, " or "))
}
