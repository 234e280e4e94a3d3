package link

import (
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A reset is recognized by the error numbers of Unix and of Winsock. A timeout is not taken for one.
func TestIsDisconnect_Errno(t *testing.T) {
	for errno, want := range map[syscall.Errno]bool{
		syscall.ECONNRESET: true, syscall.EPIPE: true, syscall.ETIMEDOUT: false,
		10053: true, 10054: true, 10060: false,
	} {
		err := &net.OpError{Op: "read", Net: "tcp", Err: os.NewSyscallError("read", errno)}
		require.Equal(t, fmt.Sprintf("IsDisconnect for error %d", errno), IsDisconnect(err), want)
	}
}
