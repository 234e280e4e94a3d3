// Package integration tests the library on real servers. README.md describes how to run and
// write a test.
package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/redlock-go/redlock/test/internal/servers"
)

func TestMain(m *testing.M) {
	for name, runChild := range map[string]func(string) error{processEnv: runProcess, workerEnv: runWorker} {
		if spec := os.Getenv(name); spec != "" {
			if err := runChild(spec); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			return
		}
	}
	os.Exit(run(m))
}

// defaultParallel replaces the default of -parallel, which is the number of processors. Most of
// these tests wait for a server or a timer.
const defaultParallel = "16"

func run(m *testing.M) int {
	if err := flag.Set("test.parallel", defaultParallel); err != nil { // m.Run parses the command line
		panic(err)
	}
	var globalLog syncLog
	slog.SetDefault(slog.New(slog.NewTextHandler(&globalLog, nil)))
	log.SetOutput(&globalLog)
	redis.SetLogger(discardLog{})
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: zone.dial}

	stopReserve := servers.StartAhead(servers.Default, 32, servers.Options{})

	code := m.Run()

	problems := errors.Join(stopReserve(), closePools(), servers.Close(), goleak.Find(goRedisLeaks...))
	if text := advice.ReplaceAllString(globalLog.String(), ""); strings.Contains(text, "redlock") {
		problems = errors.Join(problems, fmt.Errorf("a manager without a logger has logged: %s", text))
	}
	if problems != nil {
		fmt.Println(problems)
		return 1
	}
	return code
}

// advice matches the warnings about settings that these tests provoke. They go to the default logger.
var advice = regexp.MustCompile(
	`.*(an odd number is better|can evict held locks|localhost is used|missing unit|the ACL denies INFO).*`)

// goRedisLeaks are the goroutines that outlive a closed go-redis client.
var goRedisLeaks = []goleak.Option{
	// Closing a client from NewFailoverClusterClient does not end its subscription to Sentinel.
	goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9.(*sentinelFailover).listen"),
	goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9.(*channel).initHealthCheck.func1"),
	goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9.(*channel).initMsgChan.func1"),
	// go-redis notices only once a second that the pool whose server it redials is closed.
	goleak.IgnoreAnyFunction("github.com/redis/go-redis/v9/internal/pool.(*ConnPool).tryDial"),
}

// discardLog discards the log of go-redis.
type discardLog struct{}

func (discardLog) Printf(context.Context, string, ...any) {}

// A syncLog is a log that can be read while it is written.
type syncLog struct {
	mu   sync.Mutex
	text strings.Builder // guarded by mu
}

func (l *syncLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *syncLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
