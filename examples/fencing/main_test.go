package fencing

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9/logging"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

var (
	ctx = context.Background()

	// dir is where the servers keep their data.
	dir string

	redisAddr, postgresAddr, s3Addr string
)

// TestMain starts the servers. It excludes the examples of a missing server, which TestServers
// reports as skipped.
func TestMain(m *testing.M) {
	flag.Parse()
	logging.Disable()
	status, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		status = 1
	}
	os.Exit(status)
}

func run(m *testing.M) (status int, err error) {
	if dir, err = os.MkdirTemp("", "fencing"); err != nil {
		return 1, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	addrs, err := freeAddrs(3)
	if err != nil {
		return 1, err
	}
	redisAddr, postgresAddr, s3Addr = addrs[0], addrs[1], addrs[2]
	var starting sync.WaitGroup
	for _, server := range servers {
		starting.Go(func() { server.stop, server.err = server.start() })
	}
	starting.Wait()
	for _, server := range servers {
		switch {
		case server.err == nil:
			defer server.stop()
		case errors.Is(server.err, exec.ErrNotFound):
			err = errors.Join(err, exclude(server.examples))
		default:
			err = errors.Join(err, server.err)
		}
	}
	if err != nil {
		return 1, err
	}
	return m.Run(), nil
}

// freeAddrs returns n different loopback addresses that are not in use.
func freeAddrs(n int) ([]string, error) {
	var addrs []string
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs, nil
}

// dial returns an error unless addr accepts connections.
func dial(addr string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// logInToPostgres returns an error unless PostgreSQL accepts a session. It accepts connections earlier.
func logInToPostgres() error {
	db, err := pgx.Connect(ctx, "postgres://test@"+postgresAddr+"/postgres")
	if err != nil {
		return err
	}
	return db.Close(ctx)
}

// serve starts a server, and returns when ready succeeds.
func serve(ready func() error, as *syscall.SysProcAttr, program string, args ...string) (stop func(), err error) {
	server := exec.Command(program, args...)
	server.Dir, server.SysProcAttr = dir, as
	server.Env = append(server.Environ(), "LC_ALL=C") // a server may exit if the user's locale is not installed
	output, err := os.Create(filepath.Join(dir, filepath.Base(program)+".log"))
	if err != nil {
		return nil, err
	}
	server.Stdout, server.Stderr = output, output
	if err := server.Start(); err != nil {
		return nil, err
	}
	stop = func() {
		_ = server.Process.Signal(syscall.SIGINT)
		_ = server.Wait()
	}
	deadline := time.Now().Add(time.Minute)
	for range time.Tick(20 * time.Millisecond) {
		if err = ready(); err == nil {
			return stop, nil
		}
		if time.Now().After(deadline) {
			break
		}
	}
	stop()
	text, readErr := os.ReadFile(output.Name())
	return nil, fmt.Errorf("%s is not ready: %w\n%s", program, errors.Join(err, readErr), text)
}

func startRedis() (stop func(), err error) {
	program, err := findRedis()
	if err != nil {
		return nil, err
	}
	_, port, _ := strings.Cut(redisAddr, ":")
	ready := func() error { return dial(redisAddr) }
	return serve(ready, nil, program, "--port", port, "--bind", "127.0.0.1", "--save", "")
}

func startPostgres() (stop func(), err error) {
	bin, err := findPostgres()
	if err != nil {
		return nil, err
	}
	_, port, _ := strings.Cut(postgresAddr, ":")
	data := filepath.Join(dir, "postgres")
	if err := os.Mkdir(data, 0o700); err != nil {
		return nil, err
	}
	var as *syscall.SysProcAttr
	if os.Getuid() == 0 { // it refuses to run as root
		owner, err := user.Lookup("nobody")
		if err != nil {
			return nil, fmt.Errorf("%w: %w", exec.ErrNotFound, err)
		}
		uid, _ := strconv.Atoi(owner.Uid)
		gid, _ := strconv.Atoi(owner.Gid)
		if err := errors.Join(os.Chown(data, uid, gid), os.Chmod(dir, 0o755)); err != nil {
			return nil, err
		}
		as = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	}
	initdb := exec.Command(filepath.Join(bin, "initdb"), "-D", data, "-U", "test", "-A", "trust", "-N", "--no-locale")
	initdb.Dir = dir
	initdb.SysProcAttr = as
	if text, err := initdb.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("initdb: %w\n%s", err, text)
	}
	return serve(logInToPostgres, as, filepath.Join(bin, "postgres"),
		"-D", data, "-h", "127.0.0.1", "-p", port, "-k", "", "-F")
}

func startS3() (stop func(), err error) {
	program, err := exec.Command("go", "tool", "-n", "versitygw").Output()
	if err != nil {
		return nil, fmt.Errorf("building the S3 server: %w", err)
	}
	data := filepath.Join(dir, "s3")
	if err := os.Mkdir(data, 0o700); err != nil {
		return nil, err
	}
	ready := func() error { return dial(s3Addr) }
	return serve(ready, nil, strings.TrimSpace(string(program)),
		"--port", s3Addr, "--access", "test", "--secret", "secret", "posix", data)
}

// twoHolders returns two successive holders of one resource. The lock of the first has expired on
// the nodes, but its holder does not know that yet.
func twoHolders(resource string) (first, second *redlock.Lock) {
	q, err := redlocktest.Start(3)
	if err != nil {
		log.Fatal(err)
	}
	if first, err = q.Manager.TryLock(ctx, resource, redlock.WithFence()); err != nil {
		log.Fatal(err)
	}
	q.Advance(time.Minute)
	other, err := redlock.New(redlock.Config{Nodes: q.Nodes(), TTL: time.Hour, NodeTimeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	if second, err = other.TryLock(ctx, resource, redlock.WithFence()); err != nil {
		log.Fatal(err)
	}
	return first, second
}
