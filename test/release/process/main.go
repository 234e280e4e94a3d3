// Command process executes the commands on its standard input with one lock, and
// replies with the lock's token or an error. It compiles with every version under test.
package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

// long is more than any test takes: no lock expires, and no waiter polls.
const long = time.Hour

func main() {
	logging.Disable()
	given := flag.Bool("given", false, "use a caller-chosen token")
	forever := flag.Bool("forever", false, "acquire locks without expiry")
	fenced := flag.Bool("fenced", false, "acquire locks with a fencing token")
	shared := flag.Bool("shared", false, "acquire locks as a reader")
	guard := flag.Duration("guard", 0, "the restart guard")
	prefix := flag.String("prefix", "", "the key prefix")
	hook := flag.String("hook", "", "use go-redis clients with a hook that adds this key prefix")
	defaults := flag.Bool("defaults", false, "keep the default TTL, timeouts and delays")
	flag.Parse()
	resource, options := flag.Arg(0), []redlock.LockOption{}
	if *given {
		options = append(options, redlock.WithToken(fmt.Sprint("process-", os.Getpid())))
	}
	if *forever {
		options = append(options, redlock.WithNoExpiry())
	}
	if *fenced {
		options = append(options, redlock.WithFence())
	}
	if *shared {
		options = append(options, redlock.WithShared())
	}
	cfg := redlock.Config{KeyPrefix: *prefix, RestartGuard: *guard}
	m, err := open(cfg, flag.Arg(1), *defaults, *hook)
	if err != nil {
		log.Fatal(err)
	}
	serve(m, resource, options)
}

func open(cfg redlock.Config, uris string, defaults bool, hook string) (*redlock.Manager, error) {
	if !defaults {
		cfg.TTL = min(long, cmp.Or(cfg.RestartGuard, long))
		cfg.NodeTimeout = time.Minute
		cfg.RetryDelayMin = long
		cfg.RetryDelayMax = long
	}
	for uri := range strings.FieldsSeq(uris) {
		if !defaults {
			uri += "?dial_timeout=60s"
		}
		node, err := redlock.ParseNode(uri)
		if err != nil {
			return nil, err
		}
		if hook != "" {
			addr := net.JoinHostPort(node.Host, strconv.Itoa(node.Port))
			client := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: cfg.NodeTimeout})
			client.AddHook(prefixHook(hook))
			node = redlock.Client(client)
		}
		cfg.Nodes = append(cfg.Nodes, node)
	}
	return redlock.New(cfg)
}

// serve executes the commands on standard input.
func serve(m *redlock.Manager, resource string, options []redlock.LockOption) {
	var err error
	var lock *redlock.Lock
	for ctx, in := context.Background(), bufio.NewScanner(os.Stdin); in.Scan(); {
		switch command, arg, _ := strings.Cut(in.Text(), " "); command {
		case "try":
			lock, err = m.TryLock(ctx, resource, options...)
		case "wait":
			lock, err = m.Lock(ctx, resource, append(options, redlock.WithBackoff(backoff))...)
		case "loop":
			loop(m, resource)
		case "resume":
			lock, err = m.Resume(ctx, resource, arg)
		case "extend":
			err = lock.Extend(ctx, 2*long)
		case "unlock":
			err = lock.Unlock(ctx)
		case "detach":
			err = lock.Detach()
		case "admit":
			err = m.Admit(ctx)
		case "job":
			fmt.Println(recipes.Job{Manager: m, Name: resource}.RunKey(ctx, arg, work))
			continue
		case "period":
			job := recipes.Job{Manager: m, Name: resource, Period: long}
			unix, _ := strconv.ParseInt(arg, 10, 64)
			fmt.Println(job.RunAt(ctx, time.Unix(unix, 0), work))
			continue
		case "once":
			fmt.Println(recipes.Once{Manager: m, Name: resource, Period: long}.Do(ctx, work))
			continue
		case "fence":
			fmt.Println(lock.Fence())
			continue
		}
		switch {
		case errors.Is(err, redlock.ErrTaken):
			state, _ := m.Inspect(ctx, resource)
			fmt.Println("taken by", holder(state))
		case errors.Is(err, redlock.ErrNoExpiry):
			fmt.Println("no expiry")
		case errors.Is(err, redlock.ErrNoQuorum):
			fmt.Printf("no quorum: %q\n", err)
		case err != nil:
			fmt.Println(err)
		case lock == nil:
			fmt.Println("ok")
		default:
			fmt.Println(lock.Token())
		}
	}
}

func work(context.Context, *redlock.Lock) error { return nil }

func holder(state redlock.State) string {
	if state.Shared {
		return "readers"
	}
	return state.Token
}

// loop acquires until the process is killed, and reports when it has had 20 turns.
func loop(m *redlock.Manager, resource string) {
	for turns := 0; ; {
		lock, err := m.Lock(context.Background(), resource)
		if err != nil {
			continue
		}
		time.Sleep(2 * time.Millisecond)
		_ = lock.Unlock(context.Background())
		turns++
		if turns == 20 {
			fmt.Println("served")
		}
	}
}

// backoff reports when only a release can wake the waiter. The waiter subscribes during its first
// backoff, and then retries once, because it may have missed a release.
func backoff(n int) time.Duration {
	if n == 2 {
		fmt.Println("waiting")
	}
	return long
}

// prefixHook adds a prefix to the keys of pipelined commands.
type prefixHook string

func (prefixHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (prefixHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h prefixHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			var keys []any
			switch args := cmd.Args(); cmd.Name() {
			case "set", "exists":
				keys = args[1:2]
			case "eval", "evalsha":
				n, _ := strconv.Atoi(args[2].(string))
				keys = args[3 : 3+n]
			}
			for i, key := range keys {
				keys[i] = string(h) + key.(string)
			}
		}
		return next(ctx, cmds)
	}
}
