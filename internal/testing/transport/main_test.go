package transport_test

import (
	"testing"

	"github.com/redlock-go/redlock/internal/testing/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }
