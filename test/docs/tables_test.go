package docs_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// common declares the variables that the code in any column may use.
const common = `
	ctx context.Context, name, key, token, owner string, ttl, extra, delay, timeout time.Duration,
	n int, factor float64, err error, v any,
	work func(context.Context, *redlock.Lock) error,
`

// declared has the additional variables of each column, by its heading.
var declared = map[string]string{
	"redsync":       "mutex *redsync.Mutex, generate func() (string, error)",
	"bsm/redislock": "locker *redislock.Client, lock *redislock.Lock, strategy redislock.RetryStrategy",
	"Equivalent":    "m *redlock.Manager, lock *redlock.Lock",
}

const imports = `package cells

import (
	"context"
	"errors"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/redlock-go/redlock/redlock"
)

var (
	_ = errors.Is
	_ = redislock.New
	_ = redsync.New
)
`

// Every code span in the migration tables compiles.
func TestTables_Compile(t *testing.T) {
	t.Parallel()
	var functions []string
	found := make(map[string]bool)
	for _, page := range pages.Read(t, root) {
		for _, table := range page.Tables() {
			for column, head := range table.Head {
				if declared[head] != "" {
					found[head] = true
					functions = append(functions, function(t, table, column))
				}
			}
		}
	}
	if len(found) < len(declared) {
		t.Fatalf("found only the columns %v", found)
	}
	compile(t, imports+strings.Join(functions, ""))
}

// function returns a function with one statement for each code span in a column, except for
// those of otelredlock, which is another module.
func function(t *testing.T, table pages.Table, column int) string {
	t.Helper()
	code := fmt.Sprintf("\nfunc _(%s\n%s) {\n", strings.TrimSpace(common), declared[table.Head[column]])
	for _, row := range table.Rows {
		for _, span := range pages.Spans(row[column]) {
			e, err := parser.ParseExpr(span)
			if err != nil {
				t.Errorf("%s: `%s` is not an expression: %v", table.Page, span, err)
			}
			if _, call := e.(*ast.CallExpr); !call {
				span = "_ = " + span
			}
			if !strings.Contains(span, "otelredlock.") {
				code += "\t" + span + "\n"
			}
		}
	}
	return code + "}\n"
}

// compile compiles code with the requirements of this module.
func compile(t *testing.T, code string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "cells.go")
	require.NoError(t, os.WriteFile(file, []byte(code), 0o600))
	if out, err := exec.CommandContext(t.Context(), "go", "build", file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s\n%s", err, out, code)
	}
}
