package redlock_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/redlock"
)

// Printing a State escapes unprintable text in every field, exactly once.
func TestState_Escapes(t *testing.T) {
	for _, raw := range []string{"\x1b", "\n", "\x7f", "\u009b", "\u202e", "\xff"} {
		text := raw + "[2J and some more text"
		state := redlock.State{Resource: text, Token: text, Owner: text}
		state.Nodes = []redlock.NodeState{{Node: text, Token: text, Owner: text, Err: errors.New(text)}}
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q"} {
			if got := fmt.Sprintf(verb, state); strings.Contains(got, raw) || !strings.Contains(got, strconv.Quote(text)) {
				t.Errorf("%s of %q = %q, want it quoted once", verb, raw, got)
			}
		}
	}
	if got := fmt.Sprint(redlock.State{Resource: "café 1"}); !strings.HasPrefix(got, "{café 1 ") {
		t.Errorf("State prints as %s, want printable text unchanged", got)
	}
}
