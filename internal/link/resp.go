package link

import (
	"bufio"
	"bytes"
	"errors"
	"slices"
	"strconv"
	"strings"
)

// maxReply bounds one reply, and the buffer that it is read into: the longest that
// we ask for is INFO server, a few kilobytes. Whatever is longer is no answer to us.
const maxReply = 16 << 10

var (
	// ErrOutOfStep says that a reply is not what the command can be answered with.
	// The connection ends: the replies behind it could be credited to the wrong
	// command.
	ErrOutOfStep  = errors.New("the reply does not fit the command (is it a Redis server?)")
	errIncomplete = errors.New("the end of the reply has not come yet")
)

// Reply is one RESP2 value.
type Reply struct {
	Kind  byte // + - : $ *
	Null  bool
	N     int64 // of an integer
	Text  []byte
	Items []Reply
}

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
	return append(strconv.AppendInt(append(b, kind), int64(n), 10), '\r', '\n')
}

// parseReply reads the first reply in b, and returns what follows it. It is
// strict: whatever Redis does not send is ErrOutOfStep. A user's client may speak
// RESP3, of which it knows what a server answers to us.
func parseReply(b []byte) (r Reply, rest []byte, err error) { return parseValue(b, 0) }

func parseValue(b []byte, depth int) (r Reply, rest []byte, err error) {
	end := bytes.IndexByte(b, '\n')
	switch {
	case len(b) > 0 && strings.IndexByte("+-:$*_%=", b[0]) < 0: // without waiting for its end
		return r, nil, ErrOutOfStep
	case end < 0:
		return r, nil, errIncomplete
	case bytes.IndexByte(b, '\r') != end-1:
		return r, nil, ErrOutOfStep
	}
	line, rest := b[:end-1], b[end+1:]
	switch {
	case line[0] == '+', line[0] == '-':
		return Reply{Kind: line[0], Text: line[1:]}, rest, nil
	case string(line) == "_":
		return Reply{Kind: '$', Null: true}, rest, nil
	}
	n, err := strconv.ParseInt(string(line[1:]), 10, 64)
	if err != nil || strconv.FormatInt(n, 10) != string(line[1:]) { // Redis writes no 01, +1 or -0
		return r, nil, ErrOutOfStep
	}
	if line[0] == ':' {
		return Reply{Kind: ':', Text: line[1:], N: n}, rest, nil
	}
	return parseBody(line[0], int(n), rest, depth)
}

// parseBody reads what has a length: text, an array, or a map of n pairs.
func parseBody(kind byte, n int, b []byte, depth int) (r Reply, rest []byte, err error) {
	r.Kind, r.Null = kind, n == -1
	switch {
	case r.Null:
		return r, b, nil
	case n < 0, n > maxReply, depth > 4:
		return r, nil, ErrOutOfStep
	case kind == '%':
		n *= 2
	case kind != '*':
		if len(b) < n+2 {
			return r, nil, errIncomplete
		}
		if string(b[n:n+2]) != "\r\n" {
			return r, nil, ErrOutOfStep
		}
		r.Text = b[:n]
		return r, b[n+2:], nil
	}
	for range n {
		var item Reply
		if item, b, err = parseValue(b, depth+1); err != nil {
			return r, nil, err
		}
		r.Items = append(r.Items, item)
	}
	return r, b, nil
}

// more waits until more has come than in holds, and returns all that it holds then.
func more(in *bufio.Reader) ([]byte, error) {
	_, err := in.Peek(in.Buffered() + 1)
	if errors.Is(err, bufio.ErrBufferFull) {
		err = ErrOutOfStep
	}
	all, _ := in.Peek(in.Buffered())
	return all, err
}

// Field is the value of name in a map, which RESP2 sends as an array; empty: it has none.
func (r Reply) Field(name string) (value Reply) {
	for i := 0; i+1 < len(r.Items); i += 2 {
		if string(r.Items[i].Text) == name {
			value = r.Items[i+1]
		}
	}
	return value
}

// Is reports whether the reply is exactly this, as it comes over the wire: "+OK",
// ":1", or "$-1" for nothing.
func (r *Reply) Is(what string) bool {
	if r.Null {
		return r.Kind == '$' && what == "$-1"
	}
	return what != "" && r.Kind == what[0] && string(r.Text) == what[1:]
}

// Error is an error that the server has answered with; nil: it has not.
func (r Reply) Error() error {
	if r.Kind != '-' {
		return nil
	}
	return serverError(string(r.Text))
}

// HasCode reports whether the reply is an error that begins with one of codes.
func (r *Reply) HasCode(codes ...string) bool {
	mentions := func(code string) bool { return bytes.Contains(r.Text, []byte(code)) } // quick, for a node that only fails
	return r.Kind == '-' && slices.ContainsFunc(codes, mentions) && HasCode(r.Error(), codes...)
}
