package direct

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redlock-go/redlock/internal/link"
)

// maxReply is the size of the read buffer, and thus the limit for one reply. The longest that we
// request is INFO, with a few kilobytes.
const maxReply = 32 << 10

// maxDepth limits nested arrays. HELLO lists modules, and their arguments, several levels deep.
const maxDepth = 7

// maxString is the length to which a string is truncated if it exceeds maxReply.
const maxString = 4 << 10

var (
	errReplyTooLong = fmt.Errorf("%w: it is too long", link.ErrProtocol)
	errIncomplete   = errors.New("incomplete reply")
)

// appendCommand appends a plain command in its wire form: an array of bulk strings.
func appendCommand(b []byte, args ...string) []byte {
	return appendArgs(appendHeader(b, '*', len(args)), args...)
}

func appendArgs(b []byte, args ...string) []byte {
	for _, arg := range args {
		b = append(appendHeader(b, '$', len(arg)), arg...)
		b = append(b, '\r', '\n')
	}
	return b
}

func appendHeader(b []byte, kind byte, n int) []byte {
	if n < 10 { // most are
		return append(b, kind, "0123456789"[n], '\r', '\n')
	}
	return append(strconv.AppendInt(append(b, kind), int64(n), 10), '\r', '\n')
}

// parseReply parses the first reply in b and returns the remaining bytes. It is strict: anything
// that Redis does not send is ErrProtocol.
func parseReply(b []byte) (r link.Reply, rest []byte, err error) { return parseValue(b, 0) }

func parseValue(b []byte, depth int) (r link.Reply, rest []byte, err error) {
	end := bytes.IndexByte(b, '\n')
	switch {
	case len(b) > 0 && strings.IndexByte("+-:$*", b[0]) < 0: // fail without waiting for a line break
		return r, nil, link.ErrProtocol
	case end < 0:
		return r, nil, errIncomplete
	case bytes.IndexByte(b, '\r') != end-1:
		return r, nil, link.ErrProtocol
	}
	line, rest := b[:end-1], b[end+1:]
	if line[0] == link.KindStatus || line[0] == link.KindError {
		return link.Reply{Kind: line[0], Text: line[1:]}, rest, nil
	}
	n, err := strconv.ParseInt(string(line[1:]), 10, 64)
	canonical := strconv.AppendInt(make([]byte, 0, 20), n, 10)
	if err != nil || !bytes.Equal(canonical, line[1:]) { // Redis writes no 01, +1 or -0
		return r, nil, link.ErrProtocol
	}
	if line[0] == ':' {
		return link.Reply{Kind: link.KindInteger, N: n}, rest, nil
	}
	return parseBody(line[0], int(n), rest, depth)
}

// parseBody parses the content of a string or array of length n.
func parseBody(kind byte, n int, b []byte, depth int) (r link.Reply, rest []byte, err error) {
	r = link.Reply{Kind: kind, Null: n == -1}
	switch {
	case r.Null:
		return r, b, nil
	case n > maxReply && kind == link.KindString && depth == 0:
		return r, nil, errIncomplete // see truncateString
	case n < 0, n > maxReply, depth > maxDepth:
		return r, nil, link.ErrProtocol
	case kind != '*':
		if len(b) < n+2 {
			return r, nil, errIncomplete
		}
		if string(b[n:n+2]) != "\r\n" {
			return r, nil, link.ErrProtocol
		}
		r.Text = b[:n]
		return r, b[n+2:], nil
	}
	for range n {
		var item link.Reply
		if item, b, err = parseValue(b, depth+1); err != nil {
			return r, nil, err
		}
		r.Items = append(r.Items, item)
	}
	return r, b, nil
}

// readMore waits for at least one new byte, and returns everything that is buffered.
func readMore(in *bufio.Reader) ([]byte, error) {
	_, err := in.Peek(in.Buffered() + 1)
	if errors.Is(err, bufio.ErrBufferFull) {
		err = errReplyTooLong
	}
	all, _ := in.Peek(in.Buffered())
	return all, err
}

// readReply reads one reply.
func readReply(in *bufio.Reader) (link.Reply, error) {
	for {
		data, _ := in.Peek(in.Buffered())
		reply, rest, err := parseReply(data)
		if !errors.Is(err, errIncomplete) {
			_, _ = in.Discard(len(data) - len(rest))
			return reply.Clone(), err
		}
		if _, err := readMore(in); err != nil {
			return link.Reply{}, err
		}
	}
}

// truncateString consumes the string that fills in, and returns the encoding of its first maxString
// bytes. A value that another program has stored can have any length.
func truncateString(in *bufio.Reader) ([]byte, error) {
	header, _ := in.ReadSlice('\n')
	var size int
	if _, err := fmt.Sscanf(string(header), "$%d", &size); err != nil || size < maxString {
		return nil, errReplyTooLong
	}
	start, _ := in.Peek(maxString)
	short := appendArgs(nil, string(start))
	_, err := in.Discard(size + len("\r\n"))
	return short, err
}
