package main

import (
	"errors"
	"strings"

	"github.com/redlock-go/redlock/redlock"
)

// shownPrefix returns enough of a token to recognize it, but too little to use it.
func shownPrefix(token string) string { return token[:min(8, len(token)/2)] }

// A tokenPrefix is a flag for the start of a token, as inspect prints it. It is empty only if it was not given.
type tokenPrefix string

func (p *tokenPrefix) Set(text string) error {
	text = strings.TrimSuffix(text, "...")
	if text == "" { // such as an unset variable, which must not stand for any holder
		return errors.New("expected the start of the token that 'redlock inspect' shows")
	}
	*p = tokenPrefix(text)
	return nil
}

func (*tokenPrefix) String() string { return "" }

func (*tokenPrefix) Type() string { return "prefix" }

// matches reports whether p is what inspect prints for token, or more of it. Less could match a successor too.
func (p tokenPrefix) matches(token string) bool {
	shown := shownPrefix(token)
	return string(p) == printable(shown) || len(p) >= len(shown) && strings.HasPrefix(token, string(p))
}

// identifies reports whether p matches the holder of a lock. If the lock is free, it must match every key that
// remains on a minority.
func (p tokenPrefix) identifies(state redlock.State) bool {
	if state.Token != "" {
		return p.matches(state.Token)
	}
	for _, n := range state.Nodes {
		if n.Shared || n.Token != "" && !p.matches(n.Token) {
			return false
		}
	}
	return !state.Locked
}
