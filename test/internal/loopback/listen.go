package loopback

import (
	"net"
	"syscall"
)

// Listen returns a TCP listener whose port is free as soon as Close returns.
//
// That is not so for a plain listener. A child process has a copy of every descriptor from its fork
// until its exec, and on a busy machine that copy keeps the port listening for long enough to matter.
func Listen(addr string) (net.Listener, error) {
	plain, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	return listener{plain.(*net.TCPListener)}, nil
}

type listener struct{ *net.TCPListener }

// Close shuts the socket down first, which on Linux also ends the listening of its copies.
func (l listener) Close() error {
	if raw, err := l.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
	}
	return l.TCPListener.Close()
}
