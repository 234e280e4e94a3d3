// Package integration shows on real servers what the library promises.
//
// A test says which rows it shows, gets servers, and tells a story:
//
//	func TestALockIsRefusedToOthers(t *testing.T) {
//		shows(t, "L1", "E1")
//		q := shared(t, 3)
//		lock := q.lock(t, q.manager(t, redlock.Config{}))
//		_, err := q.manager(t, redlock.Config{}).TryLock(t.Context(), lock.Resource())
//		wantErr(t, err, redlock.ErrTaken)
//	}
//
// The servers behind shared are those of the whole run. A test that stops or
// configures servers asks for its own.
package integration

import (
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/redlock-go/redlock/test/internal/servers"
)

func TestMain(m *testing.M) {
	if nodes := os.Getenv(processEnv); nodes != "" {
		if err := beProcess(nodes); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if spec := os.Getenv(workerEnv); spec != "" {
		if err := runWorker(spec); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(run(m))
}

func run(m *testing.M) int {
	slog.SetDefault(slog.New(slog.NewTextHandler(&unasked, nil)))
	log.SetOutput(&unasked)
	code := m.Run()
	for _, kind := range servers.All() {
		if reason := kind.Missing(); reason != "" {
			fmt.Println(reason)
		}
	}
	problems := errors.Join(closePools(), servers.Close(), goleak.Find(), rowsWithoutTest())
	if text := unasked.String(); strings.Contains(text, "redlock") {
		problems = errors.Join(problems, fmt.Errorf("a manager without a logger has logged: %s", text))
	}
	if problems != nil {
		fmt.Println(problems)
		return 1
	}
	return code
}

// unasked is what is written to the loggers of the process, which no manager
// was given.
var unasked notes

// notes is a log that can be read while it is written.
type notes struct {
	mu   sync.Mutex
	text strings.Builder // guarded by mu
}

func (n *notes) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.text.Write(p)
}

func (n *notes) String() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.text.String()
}
