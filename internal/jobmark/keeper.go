package jobmark

import "time"

// A Keeper has what the recipes need for their marks from the manager that embeds it, without adding to its API.
type Keeper struct {
	memory   Memory
	checkTTL func(time.Duration) error
}

// NewKeeper returns a keeper with an empty memory. checkTTL implements [CheckTTL].
func NewKeeper(checkTTL func(time.Duration) error) Keeper { return Keeper{checkTTL: checkTTL} }

func (k *Keeper) keeper() *Keeper { return k }

type manager interface{ keeper() *Keeper }

// MemoryOf returns the memory of a manager.
func MemoryOf(m manager) *Memory { return &m.keeper().memory }

// CheckTTL returns the error with which a manager would reject ttl for a mark, or nil.
func CheckTTL(m manager, ttl time.Duration) error { return m.keeper().checkTTL(ttl) }
