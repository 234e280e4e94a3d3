package jobmark

import "time"

// A Keeper has what the recipes need for their marks from the manager that embeds it, without adding to its API.
type Keeper struct {
	memory        Memory
	checkTTL      func(time.Duration) error
	noteWithdrawn func(Mark)
}

// NewKeeper returns a keeper with an empty memory. Its arguments implement [CheckTTL] and [NoteWithdrawn].
func NewKeeper(checkTTL func(time.Duration) error, noteWithdrawn func(Mark)) Keeper {
	return Keeper{checkTTL: checkTTL, noteWithdrawn: noteWithdrawn}
}

func (k *Keeper) keeper() *Keeper { return k }

type manager interface{ keeper() *Keeper }

// MemoryOf returns the memory of a manager.
func MemoryOf(m manager) *Memory { return &m.keeper().memory }

// CheckTTL returns the error with which a manager would reject ttl for a mark, or nil.
func CheckTTL(m manager, ttl time.Duration) error { return m.keeper().checkTTL(ttl) }

// NoteWithdrawn tells the managers that have found a mark not to write it back, because its run has not started. It
// sends the key that [Cleared] names, and does not wait for a reply.
func NoteWithdrawn(m manager, mark Mark) { m.keeper().noteWithdrawn(mark) }
