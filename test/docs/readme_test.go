package docs_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

const blockProgram = `package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

func main() {
	%s
}
`

// The README's quorum works with real addresses, and each form of a node has a vote: any two are enough.
func TestREADME_Quorum(t *testing.T) {
	t.Parallel()
	plain := servers.StartN(t, servers.Default, 2, servers.Options{})
	sentinels := servers.StartSentinels(t, servers.Default, servers.SentinelOptions{Masters: []string{"locks"}})
	program := buildBlock(t, "ctx := context.Background()\n"+pages.Blocks(t, root, "go")[1].Text,
		`"10.0.0.1", 6379`, fmt.Sprintf("%q, %d", loopback.Host, plain[0].Port),
		`"10.0.0.2", "port": 6379`, fmt.Sprintf(`%q, "port": %d`, loopback.Host, plain[1].Port),
		"10.0.0.3:26379", sentinels.Servers[0].Addr,
	)
	requireWithoutEach(t, plain, program, `^valid for \d\.\d+s\ntrue <nil>\n$`)
}

// buildBlock compiles a block of the manual, and returns the path of the program. addresses are pairs of an address
// in the block and its replacement.
func buildBlock(t *testing.T, block string, addresses ...string) string {
	t.Helper()
	block = strings.NewReplacer(addresses...).Replace(block)
	if strings.Contains(block, "10.0.0.") {
		t.Fatalf("an address was not replaced in:\n%s", block)
	}
	source, program := filepath.Join(t.TempDir(), "main.go"), filepath.Join(t.TempDir(), "block")
	require.NoError(t, os.WriteFile(source, fmt.Appendf(nil, blockProgram, block), 0o600))
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, source).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}

// requireWithoutEach requires that the output of a program matches a pattern while any one of the servers is down.
func requireWithoutEach(t *testing.T, all []*servers.Server, program, pattern string) {
	t.Helper()
	want := regexp.MustCompile(pattern)
	for _, down := range all {
		down.Kill(t)
		if out, err := exec.CommandContext(t.Context(), program).CombinedOutput(); err != nil || !want.Match(out) {
			t.Fatalf("without %s, the program printed %q, %v; want %s", down.Addr, out, err, want)
		}
		down.Restart(t)
		down.AwaitAge(t)
	}
}
