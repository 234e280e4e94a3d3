package direct

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// Each command gets exactly one result, in the order in which the server executes the commands.
func TestDirect_ResultOrder(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.server.SetJitter(time.Millisecond)
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				for range 50 {
					if err := r.send(r.newCommand("INCR", "n")); err != nil {
						t.Errorf("send(INCR) = %v, want nil", err)
					}
					faketime.Sleep(100 * time.Microsecond)
				}
			})
		}
		callers.Wait()
		faketime.Sleep(time.Second)
		synctest.Wait()
		require.Equal(t, "results", len(r.done), 1000)
		for i, cmd := range r.done {
			require.Equal(t, "reply to INCR", int(cmd.result().Reply.N), i+1)
		}
	})
}

// If the handler accepts a server after the connect timeout, the connection fails and the handler is
// notified of the disconnect.
func TestDirect_LateAccept(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.acceptDelay = r.cfg.ConnectTimeout + time.Millisecond
		late := r.mustSend("PING")
		faketime.Sleep(r.acceptDelay)
		if err, inUse := late.result().Err, r.inUse.Load(); err == nil || inUse != 0 {
			t.Errorf("PING = %v with %d servers in use, want an error and none", err, inUse)
		}
	})
}

// A dial timeout keeps its message, but does not match context.DeadlineExceeded, which callers would
// mistake for their own deadline.
func TestDirect_DialTimeout(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.cfg.Dialer = func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, &net.OpError{Op: "dial", Err: fmt.Errorf("the tunnel is shut: %w", ctx.Err())}
		}
		first := r.mustSend("PING")
		faketime.Sleep(10 * time.Second)
		for _, err := range []error{first.result().Err, r.send(r.newCommand())} {
			require.ErrorContains(t, err, "the tunnel is shut")
			require.NotErrorIs(t, err, context.DeadlineExceeded)
		}
	})
}

// A result distinguishes a command that has a reply, one that was never sent, and one whose outcome is
// unknown.
func TestDirect_Outcomes(t *testing.T) {
	for name, row := range map[string]struct {
		fault                   func(server *fakeredis.Node)
		replied, lost, executed bool
	}{
		"replied":       {func(*fakeredis.Node) {}, true, false, true},
		"never sent":    {(*fakeredis.Node).Kill, false, false, false},
		"request lost":  {on("SET", fakeredis.Action{Cut: true}), false, true, false},
		"reply lost":    {on("SET", fakeredis.Action{CutReply: true}), false, true, true},
		"reply timeout": {on("SET", fakeredis.Action{DropReply: true}), false, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				row.fault(r.server)
				cmd := r.mustSend("SET", "k", "v")
				faketime.Sleep(2 * time.Second)
				got := cmd.result()
				require.Equal(t, "replied", got.Err == nil, row.replied)
				require.Equal(t, "Unknown", got.Unknown, row.lost)
				require.Equal(t, "executed", r.server.Exists("k"), row.executed)
			})
		})
	}
}

// A link that has queued too many commands or bytes rejects the next command without blocking.
func TestDirect_QueueFull(t *testing.T) {
	for _, size := range []int{1, 64 << 10} { // many commands, or many bytes
		bubble(t, func(t *testing.T, r *rig) {
			r.mustSend("PING").result()
			r.server.Pause()
			begun, text := time.Now(), strings.Repeat("x", size)
			sent, err := 0, error(nil)
			for ; err == nil && sent <= link.MaxCommands; sent++ {
				err = r.send(r.newCommand("ECHO", text))
			}
			require.ErrorIs(t, err, link.ErrQueueFull)
			require.Between(t, "bytes queued", sent*size, 1, 3*maxBytes)
			require.Equal(t, "time blocked", time.Since(begun), 0)
		})
	}
}

// A reply that does not fit its command closes the connection, and the replies after it are discarded.
func TestDirect_UnexpectedReply(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.mustSend("PING").result()
		on("GET", fakeredis.Action{Reply: "+unexpected\r\n+PONG\r\n"})(r.server)
		r.server.Pause() // until both are sent
		wrong, behind := r.mustSend("GET", "k"), r.mustSend("PING")
		r.server.Resume()
		require.NoError(t, wrong.result().Err)
		require.Equal(t, "Unknown of the following command", behind.result().Unknown, true)
		require.Equal(t, "reply on the next connection", string(r.mustSend("PING").result().Reply.Text), "PONG")
	})
}
