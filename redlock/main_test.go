package redlock_test

import (
	"flag"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/rig"
)

var rounds = flag.Int("rounds", 3, "rounds of each randomized test; make simulate sets more")

func TestMain(m *testing.M) { rig.Main(m) }
