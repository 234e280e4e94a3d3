package transport_test

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

// An sshChannel is a connection that refuses deadlines, as that of an SSH client does.
type sshChannel struct{ net.Conn }

func (sshChannel) SetDeadline(time.Time) error      { return errors.ErrUnsupported }
func (sshChannel) SetReadDeadline(time.Time) error  { return errors.ErrUnsupported }
func (sshChannel) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }

// throughPipe is the advice in the comment of Node.Dialer.
func throughPipe(conn sshChannel) (net.Conn, error) {
	near, far := net.Pipe()
	go func() { io.Copy(conn, far); conn.Close() }()
	go func() { io.Copy(far, conn); far.Close() }()
	return near, nil
}

// Through a net.Pipe, a renewed lock survives repeated stalls and resets of a tunnel, which do not exhaust the pool.
func TestTunnel_Pipe(t *testing.T) {
	t.Parallel()
	rig.ForEachCase(t, 1, redlock.Config{}, map[string]func(*rig.Rig, rig.Dialer) redlock.Node{
		"address": func(_ *rig.Rig, dial rig.Dialer) redlock.Node {
			return redlock.Node{Host: rig.NodeHost(0), Dialer: dial}
		},
		"client": func(r *rig.Rig, dial rig.Dialer) redlock.Node {
			return redlock.Client(r.NewClient(redis.Options{Dialer: dial, PoolSize: 2}))
		},
	}, func(t *testing.T, r *rig.Rig, newNode func(*rig.Rig, rig.Dialer) redlock.Node) {
		node := newNode(r, func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := r.Net.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return throughPipe(sshChannel{conn})
		})
		m := r.NewManager(redlock.Config{Nodes: []redlock.Node{node}})
		lock := r.MustLock(m, "a", redlock.WithAutoRenew())
		for _, fault := range []func(*fakeredis.Node){(*fakeredis.Node).DropConnections, (*fakeredis.Node).KillClients} {
			for range 2 * redis.DefaultPipelinePoolSize {
				fault(r.Nodes[0])
				require.NoError(t, m.Do(t.Context(), "b", rig.NoWork))
				faketime.Advance(3 * time.Second)
			}
		}
		require.NoError(t, lock.Err())
	})
}
