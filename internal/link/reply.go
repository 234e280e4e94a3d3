package link

import (
	"bytes"
	"errors"
	"slices"
)

// ErrProtocol reports a reply that is malformed or impossible for its command. The connection
// ends, because later replies could be matched with the wrong commands.
var ErrProtocol = errors.New("unexpected reply (is it a Redis server?)")

// The kinds of [Reply], by their first byte in RESP.
const (
	KindStatus  = '+'
	KindError   = '-'
	KindInteger = ':'
	KindString  = '$'
	KindArray   = '*'
)

// A Reply is one RESP value.
type Reply struct {
	Kind  byte
	Null  bool
	N     int64   // the value of an integer
	Text  []byte  // the value of a status, error or string
	Items []Reply // the elements of an array
}

// Clone returns a copy that shares no memory with the read buffer.
func (r Reply) Clone() Reply {
	r.Text = bytes.Clone(r.Text)
	r.Items = slices.Clone(r.Items)
	for i, item := range r.Items {
		r.Items[i] = item.Clone()
	}
	return r
}

// Field returns the value for name in a map, which RESP2 sends as an array, or the zero Reply.
func (r Reply) Field(name string) (value Reply) {
	for i := 0; i+1 < len(r.Items); i += 2 {
		if string(r.Items[i].Text) == name {
			value = r.Items[i+1]
		}
	}
	return value
}

// IsInteger reports whether r is the integer n.
func (r *Reply) IsInteger(n int64) bool { return r.Kind == KindInteger && r.N == n }

// IsNil reports whether r is the nil string.
func (r *Reply) IsNil() bool { return r.Kind == KindString && r.Null }

// NeedsReconnect reports whether r shows that the server has changed since it was accepted.
// KEPTOUT is the code with which a script requests a new call of [Handler.Accept].
func (r *Reply) NeedsReconnect() bool {
	return r.HasCode("READONLY", "MASTERDOWN", "CLUSTERDOWN", "MOVED", "LOADING", "NOAUTH", "KEPTOUT") || r.IsNonLocal()
}

// IsNonLocal reports whether a member of a cluster has started a script and then refused its key.
// A demoted master does that on a READONLY connection, and any master during a migration.
func (r *Reply) IsNonLocal() bool {
	return r.Kind == KindError && bytes.Contains(r.Text, []byte("ttempted to access a non local key"))
}

// Error returns the server's error if r is one, and otherwise nil.
func (r Reply) Error() error {
	if r.Kind != '-' {
		return nil
	}
	return serverError(string(r.Text))
}

// HasCode reports whether the reply is an error that begins with one of codes.
func (r *Reply) HasCode(codes ...string) bool {
	mentions := func(code string) bool { return bytes.Contains(r.Text, []byte(code)) } // a cheap first test
	return r.Kind == '-' && slices.ContainsFunc(codes, mentions) && HasCode(r.Error(), codes...)
}
