//go:build unix

package job

import (
	"encoding/gob"
	"os"
	"syscall"
	"time"
)

// A launch is the first message to the keeper. The command is not among the keeper's arguments, so
// that "pkill -f COMMAND" does not kill the keeper along with its parent.
type launch struct {
	Argv       []string
	Foreground bool // the command takes the terminal
	HomeGroup  int  // the process group that has the terminal until then
	Deadline   time.Time
}

// An order is a later message to the keeper. It has either a deadline, or a signal and its scope.
type order struct {
	Signal   syscall.Signal
	Scope    scope
	Echoed   bool      // both this program and the keeper have received the signal
	Deadline time.Time // when to kill the job
}

// A scope selects processes of a job.
type scope int

const (
	wholeJob     scope = iota
	insideGroup        // the command's process group
	askJob             // that group at once, and the others with a [deferredStop]
	askOutside         // only the others, in the same way
	deferredOnly       // those with a deferredStop, which names the signal
)

// A launched is the first message from the keeper.
type launched struct {
	PID   int
	Errno syscall.Errno // if the command could not be started
}

// A report is a later message from the keeper.
type report struct {
	Received syscall.Signal       // a signal that was sent to the keeper, or 0
	States   []syscall.WaitStatus // of the command
	Deferred string               // names the processes that have a deferredStop
	Withheld bool                 // SIGTERM was not forwarded, because the job seemed to have it
	Expired  bool                 // the job was killed because the deadline passed
	Ended    bool                 // no process remains, and no report follows
}

// A link is one end of the connection between this program and its keeper.
type link struct {
	*gob.Encoder
	*gob.Decoder
	socket *os.File
}

func newLink(fd int) *link {
	syscall.CloseOnExec(fd)
	_ = syscall.SetNonblock(fd, true) // for deadlines, and for Close to interrupt a read
	socket := os.NewFile(uintptr(fd), "keeper")
	return &link{Encoder: gob.NewEncoder(socket), Decoder: gob.NewDecoder(socket), socket: socket}
}

// receive sends the incoming messages to out, and closes it when the connection ends.
func receive[T any](l *link, out chan<- T) {
	defer close(out)
	for {
		var message T
		if l.Decode(&message) != nil {
			return
		}
		out <- message
	}
}

// wallClock returns t by the current wall clock, because monotonic readings are local to a process.
func wallClock(t time.Time) time.Time { return time.Now().Add(time.Until(t)) }
