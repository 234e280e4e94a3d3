package otelredlock_test

import (
	"os"
	"strings"
	"testing"
)

// TestMain hides the user's settings from the SDK, because a sampler or a limit would change what the tests record.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "OTEL_") {
			os.Unsetenv(name)
		}
	}
	m.Run()
}
