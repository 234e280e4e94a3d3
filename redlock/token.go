package redlock

import (
	"crypto/rand"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode"
)

const (
	// randomLength is that of the random part of a token, in hexadecimal digits.
	// It is fixed: by it the owner's label behind it is found.
	randomLength = 32

	maxToken = 512 // bytes of a token that a caller chooses
	maxOwner = 256 // bytes of the label

	// fenceMark stands between a token and its fence in a value. No token has a
	// control character.
	fenceMark = "\x1f"
)

// token is that of a lock. Its text is made where it is needed: kept, it would take a sixth
// of the lock's memory.
type token struct {
	random *[randomLength / 2]byte // a pointer, so that no way of printing a Lock follows it; nil: it was chosen
	label  *string                 // the owner's label, or the whole token if the caller chose it
}

// newToken is 128 random bits and the owner's label, unless the caller has chosen one.
func newToken(chosen string, owner *string) token {
	if chosen != "" {
		whole := chosen // else every call would have it on the heap
		return token{label: &whole}
	}
	random := new([randomLength / 2]byte)
	_, _ = rand.Read(random[:]) // it never fails: the program ends first
	return token{random, owner}
}

// chosen reports whether the token may be used again: by its caller's choice, or after a Resume.
func (t token) chosen() bool { return t.random == nil }

func (t token) text() string {
	if t.chosen() {
		return *t.label
	}
	text := hex.AppendEncode(make([]byte, 0, randomLength+1+maxOwner), t.random[:])
	return string(append(append(text, '@'), *t.label...))
}

// ownerOf is the owner's label in a token that a manager has made. It reports
// false of any other: one that a caller chose, or another program.
func ownerOf(token string) (owner string, made bool) {
	if len(token) <= randomLength || token[randomLength] != '@' ||
		strings.Trim(token[:randomLength], "0123456789abcdef") != "" {
		return "", false
	}
	return token[randomLength+1:], true
}

// checkToken refuses what cannot be the token of a lock.
func checkToken(token string) error {
	switch {
	case token == "":
		return configErrorf("token", "expected the token of a lock, got an empty one")
	case len(token) > maxToken:
		return configErrorf("token", "expected %d bytes at most, got %d", maxToken, len(token))
	case strings.ContainsFunc(token, unicode.IsControl):
		return configErrorf("token", "expected printable text, got a control character in it")
	}
	return nil
}

// joinFence is what a node keeps of a lock. Without a fence, 0, that is the token.
func joinFence(token string, fence uint64) string {
	if fence == 0 {
		return token
	}
	return token + fenceMark + strconv.FormatUint(fence, 10)
}

// splitFence takes a value apart. A fence that is no number is none.
func splitFence(value string) (token string, fence uint64) {
	token, number, _ := strings.Cut(value, fenceMark)
	fence, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return token, 0
	}
	return token, fence
}

// shorten leaves enough of a token to recognise it, and too little to use it.
func shorten(token string) string {
	if token == "" {
		return ""
	}
	return token[:min(8, len(token)/4)] + "..."
}
