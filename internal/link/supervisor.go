package link

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// MaxCommands bounds the commands without a result, and thus the memory that a stalled server costs.
	MaxCommands = 8192

	// maxShortSessions limits how often in a row a transport reconnects at once to a server that accepts
	// the connection and then refuses a command.
	maxShortSessions = 3
)

// A Session connects to a server and serves until that fails. It has worked if the server has replied
// to a command.
type Session func() (worked bool, err error)

// A Supervisor is the part of a transport that keeps it connected. It starts with the first command, runs
// one session after another, and holds the commands that arrive in between.
type Supervisor struct {
	handler Handler
	session Session

	ctx    context.Context
	cancel context.CancelCauseFunc
	tasks  sync.WaitGroup

	mu        *Mutex   // guards the fields below
	args      []string // scratch space for Command.Request
	started   bool
	waiting   []Command // for the next session
	answering bool      // see NoteReply
	announced string    // see NoteAnnounced
	outage    *Outage
}

// NewSupervisor returns the Supervisor of a transport that mu guards.
func NewSupervisor(handler Handler, mu *Mutex, session Session) *Supervisor {
	s := &Supervisor{handler: handler, mu: mu, session: session, outage: NewOutage(), args: make([]string, 0, 256)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s
}

// Context returns a context that Stop cancels.
func (s *Supervisor) Context() context.Context { return s.ctx }

// Go runs f in a goroutine that Wait waits for.
func (s *Supervisor) Go(f func()) { s.tasks.Go(f) }

// RequestLocked returns the request of c, whose arguments are valid until the next call.
func (s *Supervisor) RequestLocked(c Command) Request { return c.Request(s.args) }

// OutageLocked implements that method of [Transport] for the server as a whole.
func (s *Supervisor) OutageLocked(string) error { return s.outage.ErrLocked() }

// NoteReply records that the server has replied to the attempt to connect that is in progress.
func (s *Supervisor) NoteReply() {
	s.mu.Lock()
	defer s.mu.UnlockAndRun()
	s.answering = true
}

// AnsweringLocked reports whether NoteReply has been called for the attempt that is in progress.
func (s *Supervisor) AnsweringLocked() bool {
	return s.answering
}

// NoteAnnounced records the announced address that the attempt in progress connects to. A call can time out
// before that attempt does, and must name it too.
func (s *Supervisor) NoteAnnounced(address string) {
	s.mu.Lock()
	defer s.mu.UnlockAndRun()
	s.announced = address
}

// Announced implements that method of [Transport].
func (s *Supervisor) Announced() string {
	s.mu.Lock()
	defer s.mu.UnlockAndRun()
	return s.announced
}

// HoldLocked keeps c for the next session, or returns why it cannot be sent.
func (s *Supervisor) HoldLocked(c Command) error {
	r := s.RequestLocked(c)
	if err := s.outage.AdmitLocked(&r, len(s.waiting)); err != nil {
		return err
	}
	s.waiting = append(s.waiting, c)
	s.StartLocked()
	return nil
}

// TakeBackLocked keeps the commands that a session has not sent for the next one.
func (s *Supervisor) TakeBackLocked(commands []Command) { s.waiting = append(s.waiting, commands...) }

// StartLocked implements that method of [Transport].
func (s *Supervisor) StartLocked() {
	if !s.started {
		s.started = true
		s.tasks.Go(s.run)
	}
}

func (s *Supervisor) run() {
	shortSessions := 0 // in a row
	for s.ctx.Err() == nil {
		start := time.Now()
		worked, err := s.session()
		shortSessions++
		if time.Since(start) >= minRedialDelay {
			shortSessions = 0
		}
		switch {
		case s.ctx.Err() != nil:
			return
		case worked && shortSessions > maxShortSessions:
			Sleep(s.ctx, minRedialDelay-time.Since(start), nil)
		case worked: // reconnect at once
		default:
			s.fail(err, start)
			s.handler.Down(err)
			s.outage.AwaitProbe(s.ctx, start)
		}
	}
}

// fail records that the session which began at start never worked.
func (s *Supervisor) fail(cause error, start time.Time) {
	s.mu.Lock()
	defer s.mu.UnlockAndRun()
	s.answering = false
	s.outage.FailLocked(cause, start)
	s.passWaitingLocked(s.HoldLocked)
}

// ResumeLocked passes the waiting commands to a transport that is ready for them.
func (s *Supervisor) ResumeLocked(t Transport) {
	s.DropObsoleteLocked()
	s.answering = false
	s.outage.EndLocked()
	s.passWaitingLocked(func(c Command) error { return t.SendLocked(c, Background) })
}

// HandOverLocked implements that method of [Transport].
func (s *Supervisor) HandOverLocked(t Transport) {
	s.ResumeLocked(t)
	s.cancel(ErrClosed)
}

// passWaitingLocked calls take for each waiting command, and fails those that it refuses as not sent.
func (s *Supervisor) passWaitingLocked(take func(Command) error) {
	waiting := s.waiting
	s.waiting = nil
	for _, command := range waiting {
		if err := take(command); err != nil {
			command.Done(&Result{Err: err})
		}
	}
}

// DropObsoleteLocked implements that method of [Transport] for the waiting commands.
func (s *Supervisor) DropObsoleteLocked() {
	s.waiting = slices.DeleteFunc(s.waiting, func(c Command) bool {
		obsolete := s.RequestLocked(c).Obsolete
		if obsolete {
			c.Done(&Result{Err: ErrStale})
		}
		return obsolete
	})
}

// Stop ends the current session. The transport must then refuse further commands.
func (s *Supervisor) Stop() {
	s.mu.Lock()
	defer s.mu.UnlockAndRun()
	s.cancel(ErrClosed)
}

// Wait waits for the goroutines after Stop, and fails the waiting commands.
func (s *Supervisor) Wait() {
	s.tasks.Wait()
	s.mu.Lock()
	defer s.mu.UnlockAndRun()
	s.passWaitingLocked(func(Command) error { return ErrClosed })
}
