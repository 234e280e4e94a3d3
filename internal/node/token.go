package node

import (
	"crypto/rand"
	"encoding/hex"
	"strconv"
	"strings"
)

const (
	randomBytes  = 16
	randomDigits = 2 * randomBytes

	// fenceSeparator separates the token from the fencing token in a key's value. Tokens contain
	// no control characters.
	fenceSeparator = "\x1f"
)

// A Token proves the ownership of a lock. A generated token has the form <random>@<owner>.
//
// Its fields are pointers so that package fmt cannot reveal them, and so that all locks of a
// manager share the owner label.
type Token struct {
	random *[randomBytes]byte // nil for a given token
	label  *string            // the owner label, or the whole given token
}

// NewToken generates a token with 128 random bits.
func NewToken(owner *string) Token {
	random := new([randomBytes]byte)
	_, _ = rand.Read(random[:]) // never fails
	return Token{random, owner}
}

// GivenToken returns the token with the given text.
func GivenToken(text string) Token { return Token{label: &text} }

// Given reports whether t came from [GivenToken], so that an earlier lock may have used it too.
// That is not the same as reusable (see [NewRecord]): a generated token that is resumed is given, but no later
// lock will use it.
func (t Token) Given() bool { return t.random == nil }

// Text returns the token as the nodes store it.
func (t Token) Text() string {
	if t.Given() {
		return *t.label
	}
	var digits [randomDigits]byte
	hex.Encode(digits[:], t.random[:])
	return string(digits[:]) + "@" + *t.label
}

// Owner returns the owner label in a token, and whether the token has the generated form.
func Owner(token string) (owner string, generated bool) {
	random, owner, found := strings.Cut(token, "@")
	if !found || len(random) != randomDigits || strings.Trim(random, "0123456789abcdef") != "" {
		return "", false
	}
	return owner, true
}

// isOurs reports whether a value, or its start, is a generated token or the readers' marker.
func isOurs(value string) bool {
	_, generated := Owner(value)
	return generated || value == ReadersMarker
}

// formatValue returns the value of a lock's key.
func formatValue(token string, fence uint64) string {
	if fence == 0 {
		return token
	}
	return token + fenceSeparator + strconv.FormatUint(fence, 10)
}

// parseValue is the inverse of formatValue. A malformed fencing token counts as none.
func parseValue(value string) (token string, fence uint64) {
	token, digits, _ := strings.Cut(value, fenceSeparator)
	fence, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return token, 0
	}
	return token, fence
}
