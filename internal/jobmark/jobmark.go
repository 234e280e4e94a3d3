// Package jobmark identifies the marks of scheduled runs. Mutual exclusion does not depend on a mark, so the restart
// guard does not apply to it. The package is internal so that no user can request that for a lock.
package jobmark

import "strings"

// Note is the owner note of the marks of package recipes.
const Note = "mark"

// Is reports whether the key of resource, which holds token, is a mark. Any lock can have the note of one.
func Is(resource, token string) bool {
	namedByRecipe := strings.Contains(resource, ":run:") || strings.HasSuffix(resource, ":period")
	return namedByRecipe && strings.HasSuffix(token, " ("+Note+")") || IsGocron(resource)
}

// IsGocron reports whether resource is a mark of package gocronredlock, whose token is caller-chosen.
func IsGocron(resource string) bool { return strings.HasPrefix(resource, "gocron:started:") }

// An Option is a lock option that embeds [Tag].
type Option interface{ isMark() }

// Tag makes the lock option that embeds it acquire a mark.
type Tag struct{}

func (Tag) isMark() {}
