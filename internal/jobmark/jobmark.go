// Package jobmark lets package recipes tell package redlock that a lock is the mark of a scheduled run. Mutual
// exclusion does not depend on a mark, so the restart guard does not apply to it. The package is internal so
// that no user can request that for a lock.
package jobmark

// An Option is a lock option that embeds [Tag].
type Option interface{ isMark() }

// Tag makes the lock option that embeds it acquire a mark.
type Tag struct{}

func (Tag) isMark() {}
