// Package command compiles the redlock command for the tests that run it.
package command

import (
	"fmt"
	"os"
	"os/exec"
)

// Build compiles the command of the checkout at root into the directory dir, whose path must be absolute.
func Build(root, dir string) error {
	// Without debug information, linking takes half the time.
	build := exec.Command("go", "-C", root+"/cmd/redlock", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", dir)
	build.Env = append(os.Environ(), "GOWORK=auto") // its go.work replaces the pinned library with the checkout
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}
