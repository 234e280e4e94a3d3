package job

import (
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// The tests in test/cli need a Unix shell. These cover what differs on Windows.

const (
	roleFlag = "-role"
	patience = time.Minute
)

// TestMain lets the test program stand in for the processes of a job.
func TestMain(m *testing.M) {
	if len(os.Args) != 4 || os.Args[1] != roleFlag {
		m.Run()
	} else if play(os.Args[2], os.Args[3]) != nil {
		os.Exit(1)
	}
}

func argvOf(role, address string) []string { return []string{os.Args[0], roleFlag, role, address} }

func commandOf(role, address string) *exec.Cmd {
	argv := argvOf(role, address)
	return exec.Command(argv[0], argv[1:]...) //nolint:gosec // it is this program
}

// play echoes what it receives from address, until the test closes the connection. Before that, a holder starts
// a command in a group. Afterwards, a command starts a child, and leaves it behind.
func play(role, address string) error {
	conn, err := net.Dial("tcp", address) //nolint:gosec // the test listens there
	if err != nil {
		return err
	}
	if role == "holder" {
		if _, err := startGroup(Job{Argv: argvOf("command", address), Detach: true}, time.Time{}); err != nil {
			return err
		}
	}
	_, err = io.Copy(conn, conn)
	if role == "command" {
		return commandOf("child", address).Start()
	}
	return err
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// listen returns an address, and a function that returns the connection of the next process.
func listen(t *testing.T) (address string, accept func() net.Conn) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	deadline := time.Now().Add(patience)
	check(t, listener.SetDeadline(deadline))
	return listener.Addr().String(), func() net.Conn {
		conn, err := listener.Accept()
		check(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		check(t, conn.SetDeadline(deadline))
		requireRunning(t, conn)
		return conn
	}
}

func requireRunning(t *testing.T, process net.Conn) {
	t.Helper()
	_, err := process.Write([]byte{0})
	check(t, err)
	_, err = process.Read(make([]byte, 1))
	check(t, err)
}

func requireExit(t *testing.T, process net.Conn) {
	t.Helper()
	if _, err := process.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Fatalf("Read = %v, want the process to have ended", err)
	}
}

// leaveChild returns a group whose command has exited, and the child that remains.
func leaveChild(t *testing.T, j Job) (*group, net.Conn) {
	address, accept := listen(t)
	j.Argv = argvOf("command", address)
	g, err := startGroup(j, time.Time{})
	check(t, err)
	check(t, accept().Close())
	child := accept()
	<-g.exited
	return g, child
}

// A group ends with its last process, whether that exits or is terminated.
func TestGroup_Descendants(t *testing.T) {
	for name, end := range map[string]func(*group, net.Conn){
		"exit":      func(_ *group, child net.Conn) { _ = child.Close() },
		"terminate": func(g *group, _ net.Conn) { g.signal(syscall.SIGTERM) },
	} {
		t.Run(name, func(t *testing.T) {
			g, child := leaveChild(t, Job{})
			defer g.close()
			select {
			case <-g.ended:
				t.Fatal("the group has ended while a child runs")
			default:
			}
			end(g, child)
			select {
			case <-g.ended:
			case <-time.NewTimer(patience).C:
				t.Fatal("the group has not ended with its last process")
			}
		})
	}
}

// A child outlives its group only with Detach.
func TestGroup_Detach(t *testing.T) {
	detached, survivor := leaveChild(t, Job{Detach: true})
	detached.close()
	g, child := leaveChild(t, Job{})
	g.close()
	requireExit(t, child)
	requireRunning(t, survivor)
}

// A job ends with the process that holds its lock, even with Detach.
func TestGroup_KilledHolder(t *testing.T) {
	address, accept := listen(t)
	holder := commandOf("holder", address)
	check(t, holder.Start())
	accept()
	command := accept()
	check(t, holder.Process.Kill())
	_ = holder.Wait()
	requireExit(t, command)
}
