package direct

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/link"
)

// Malformed input is a protocol error.
func TestRESP_Invalid(t *testing.T) {
	for _, broken := range []string{
		"HTTP/1.1 400 Bad Request\r\n", "\r\n", "+a\nb\r\n", ":\r\n", ":1x\r\n", ":01\r\n", ":+1\r\n", "$-2\r\n",
		"$3\r\nabcd\r\n", "*99999\r\n", "*-2\r\n", "*1\r\n?", strings.Repeat("*1\r\n", 9), ":99999999999999999999\r\n",
	} {
		if r, _, err := parseReply([]byte(broken)); !errors.Is(err, link.ErrProtocol) {
			t.Errorf("parseReply(%q) = %+v, %v; want ErrProtocol", broken, r, err)
		}
	}
}

// A reply parses the same whatever follows it, and is incomplete until its last byte.
func FuzzRESP(f *testing.F) {
	for _, whole := range []string{
		"+OK\r\n", "-ERR no\r\n", ":-7\r\n", "$-1\r\n", "$2\r\n\r\n\r\n", "*2\r\n:1\r\n*0\r\n", "%1\r\n+a\r\n_\r\n",
	} {
		f.Add([]byte(whole))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, rest, err := parseReply(b)
		if err != nil {
			return
		}
		whole := b[:len(b)-len(rest)]
		if again, none, err := parseReply(whole); err != nil || len(none) > 0 || !reflect.DeepEqual(r, again) {
			t.Errorf("parseReply(%q) = %+v, %v; want %+v", whole, again, err, r)
		}
		for i := range whole {
			if _, _, err := parseReply(whole[:i]); !errors.Is(err, errIncomplete) {
				t.Errorf("parseReply(%q) = %v, want errIncomplete", whole[:i], err)
			}
		}
	})
}
