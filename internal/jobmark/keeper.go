package jobmark

import "time"

// A Keeper has what the recipes need for their marks from the manager that embeds it, without adding to its API.
type Keeper struct {
	memory      Memory
	checkTTL    func(time.Duration) error
	sendCleared func(Mark)
}

// NewKeeper returns a keeper with an empty memory. Its arguments implement [CheckTTL] and [SendCleared].
func NewKeeper(checkTTL func(time.Duration) error, sendCleared func(Mark)) Keeper {
	return Keeper{checkTTL: checkTTL, sendCleared: sendCleared}
}

func (k *Keeper) keeper() *Keeper { return k }

type manager interface{ keeper() *Keeper }

// MemoryOf returns the memory of a manager.
func MemoryOf(m manager) *Memory { return &m.keeper().memory }

// CheckTTL returns the error with which a manager would reject ttl for a mark, or nil.
func CheckTTL(m manager, ttl time.Duration) error { return m.keeper().checkTTL(ttl) }

// SendCleared writes the [Cleared] key of a mark whose run has not started, so that no manager writes the mark back.
// It does not wait for replies, because that key's shard may be the one that has failed.
func SendCleared(m manager, mark Mark) { m.keeper().sendCleared(mark) }
