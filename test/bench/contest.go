package bench

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Contest is what became of one resource that several processes wanted.
type Contest struct {
	Processes [][][]Holding // by process and caller, in order
}

// all are the holdings in the order in which they began, each with its process.
func (c Contest) all() []held {
	var all []held
	for process, callers := range c.Processes {
		for _, holdings := range callers {
			for _, h := range holdings {
				all = append(all, held{h, process})
			}
		}
	}
	slices.SortFunc(all, func(a, b held) int { return cmp.Compare(a.Taken, b.Taken) })
	return all
}

type held struct {
	Holding
	process int
}

// overlap is an error if two callers held the resource at the same time.
func (c Contest) overlap() error {
	all := c.all()
	for i := 1; i < len(all); i++ {
		if before, h := all[i-1], all[i]; h.Taken < before.Given {
			return fmt.Errorf("two callers held it at once, for %v", time.Duration(before.Given-h.Taken))
		}
	}
	return nil
}

// HandOffs are the times from a release to the end of the call that waited for it
// in another process.
func (c Contest) HandOffs() []time.Duration {
	var took []time.Duration
	all := c.all()
	for i := 1; i < len(all); i++ {
		if before, h := all[i-1], all[i]; h.process != before.process && h.Asked < before.Given {
			took = append(took, time.Duration(h.Taken-before.Given))
		}
	}
	return took
}
