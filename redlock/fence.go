package redlock

import (
	"context"
	"time"
)

// agreeOnFence takes the highest number that the votes of b hold for the lock's fence.
// The next holder gets a higher one from any node whose counter has reached it, so a
// majority must have. In general all nodes have granted the same, and nobody is asked;
// those that granted less are told, as long as they keep the lock.
func (l *Lock) agreeOnFence(ctx context.Context, op string, b *ballot) error {
	found, have := b.found(), 0
	for _, f := range found {
		l.entry.fence = max(l.entry.fence, f.fence)
	}
	for _, f := range found {
		if f.vote == granted && f.fence == l.entry.fence {
			have++
		}
	}
	if have >= majority(len(found)) {
		return nil
	}
	agreed := l.m.newBallot()
	for i, f := range found {
		if f.vote == granted && f.fence < l.entry.fence {
			c := &agreed.seats[i]
			c.request = confirmRequest(l.entry, f.fence)
			l.m.all[i].send(c)
			continue
		}
		if f.vote == pending { // nobody waits for it any more
			f.vote = failed
		}
		agreed.cast(i, &f)
	}
	timeout := l.m.nodeTimeout(l.ttl)
	if !l.entry.noExpiry {
		timeout = min(timeout, time.Until(l.until))
	}
	t := agreed.wait(ctx, timeout, decided)
	if t.verdict() != won || !l.entry.noExpiry && !before(time.Now(), l.until) {
		return agreed.error(ctx, op, l.Resource(), ErrNoQuorum)
	}
	return nil
}
