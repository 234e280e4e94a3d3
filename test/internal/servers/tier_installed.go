//go:build !full

package servers

import "fmt"

// Default is the kind for a test that does not depend on the version of its server.
var Default = Installed

// All returns the kinds for a test that runs on each supported version.
func All() []Kind { return []Kind{Installed} }

// Flavors returns the kinds for a test that is too slow to run on [All].
func Flavors() []Kind { return []Kind{Installed} }

// Close ends the containers, of which this tier has none.
func Close() error { return nil }

func (Kind) look() (launcher, error) {
	path, err := Installed.Program()
	if err != nil {
		return nil, fmt.Errorf("the tests need Redis 7.0 or later, or Valkey, but %w: "+
			"install one (on Debian and Ubuntu, `make redis` unpacks Redis under .bin)", err)
	}
	return processLauncher(path), nil
}
