package redlock

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"golang.org/x/sync/errgroup"

	"github.com/redlock-go/redlock/internal/jobmark"
	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/vote"
)

// A Listing is the result of [Manager.List]. It contains no token and no other value of a key.
type Listing struct {
	Locks []ListedLock // sorted by Resource

	// Marks only record that a scheduled run has started, for package recipes or gocronredlock. For a job with
	// AtLeastOnce, they record that it has finished. They are sorted too.
	Marks []ListedLock `json:",omitempty"`

	// Skipped is about how many other strings have the prefix. They are the application's data, or locks
	// that only [Manager.ListAll] reports.
	Skipped int

	// Failed has the nodes that could not be read completely, and so may be missing from [ListedLock.Nodes].
	Failed []*NodeError
}

// A ListedLock is a resource that has a key on some node, or waiters.
type ListedLock struct {
	Resource string
	Locked   bool // the key exists on a majority of the nodes, as in [State]

	// These describe the value that most nodes have. They are zero if there are only waiters.
	Nodes     int           // how many nodes have it
	Remaining time.Duration // how long a majority keeps it, or else any node; negative if it does not expire
	Owner     string        // the holder's Config.Owner; empty unless the value is evidently a lock
	Fence     uint64        // the fencing token, or 0; also 0 unless this library generated the token

	// These are as in [State].
	Waiting int
	Waiters []string
	Shared  bool     `json:",omitempty"`
	Reading int      `json:",omitempty"`
	Readers []string `json:",omitempty"`
}

// Format implements [fmt.Formatter]. It quotes unprintable strings.
func (l ListedLock) Format(f fmt.State, verb rune) {
	type plainListedLock ListedLock
	if !escapesStrings(f, verb) {
		l.Resource = quoteUnprintable(l.Resource)
		l.Owner = quoteUnprintable(l.Owner)
		l.Waiters = quoteAllUnprintable(l.Waiters)
		l.Readers = quoteAllUnprintable(l.Readers)
	}
	formatAs(f, verb, plainListedLock(l))
}

// List reports the locks whose name starts with prefix, which is literal and may be empty. It scans all
// keys, so it is meant for operators rather than for each request. A lock that is acquired meanwhile may be missing.
// The marks of scheduled runs are in [Listing.Marks].
//
// List avoids showing the application's data, so it may only count a lock from [WithToken] or from another
// library in [Listing.Skipped]; [Manager.ListAll] reports those too. A string of the
// application that has the form of a generated token can still pass for a lock, and its text after "@"
// for the owner. A [Config.KeyPrefix] that only locks use rules that out.
//
// The nodes that fail are in [Listing.Failed]. If the others are no majority, List returns what it has
// found together with [ErrNoQuorum].
func (m *Manager) List(ctx context.Context, prefix string) (Listing, error) {
	return m.list(ctx, m.newLister(prefix, false))
}

// ListAll is like [Manager.List], but reports every string that is short enough to be a lock. The result can
// therefore include the names of the application's keys.
func (m *Manager) ListAll(ctx context.Context, prefix string) (Listing, error) {
	return m.list(ctx, m.newLister(prefix, true))
}

const (
	maxParallelList  = 256  // resources that List reads at a time, and so per round trip
	maxPresumedLocks = 1000 // more strings without a generated token suggest that the application shares KeyPrefix
)

// A lister is a call of List in progress.
type lister struct {
	m      *Manager
	prefix string
	search node.Search

	failures *vote.FailureSet
	silent   []atomic.Bool // by node: it gets no more reads, each of which would wait for it
	marks    int           // the most that one node has counted; see [node.Search]
}

// newLister returns the lister for List, or with all for ListAll.
func (m *Manager) newLister(prefix string, all bool) *lister {
	prefix = strings.Clone(prefix)
	l := &lister{m: m, prefix: prefix, search: node.Search{Prefix: m.cfg.KeyPrefix + prefix}}
	switch {
	case all:
		l.search.MaxOthers = math.MaxInt
	case m.cfg.KeyPrefix != "":
		l.search.MaxOthers = maxPresumedLocks
	}
	return l
}

func (m *Manager) list(ctx context.Context, l *lister) (Listing, error) {
	const op = "list"
	if err := m.begin(); err != nil {
		return Listing{}, err
	}
	defer m.calls.Leave()
	var check validator
	check.that(len(l.prefix) <= maxResource, "prefix", "expected %d bytes at most, got %d", maxResource, len(l.prefix))
	check.add(checkNotReserved("prefix", l.search.Prefix))
	if err := cmp.Or(check.err, ctx.Err()); err != nil {
		return Listing{}, m.wrapError(ctx, op, l.prefix, err)
	}
	ctx, cancel := m.clientContext(ctx)
	defer cancel()

	l.failures = m.quorum.NewFailureSet()
	l.silent = make([]atomic.Bool, len(m.quorum.Nodes))
	found := l.find(ctx)
	listing := l.describeAll(ctx, found.Keys)
	listing.Skipped = found.Skipped
	if err := cmp.Or(ctx.Err(), m.ctx.Err()); err != nil {
		return Listing{}, m.wrapError(ctx, op, l.prefix, err)
	}
	for i, r := range l.failures.Votes {
		if r.Err != nil {
			failure := &NodeError{Node: m.quorum.Nodes[i].Name(), Err: m.explain(i, r.Err)}
			listing.Failed = append(listing.Failed, failure)
		}
	}
	if !l.failures.Votes.Tally().Won() {
		return listing, m.quorumError(ctx, op, l.prefix, ErrNoQuorum, l.failures.Votes)
	}
	return listing, nil
}

// timeouts has no shorter wait for a slow minority, which would be reported as failed.
func (l *lister) timeouts() vote.Timeouts {
	limit := max(scanPingTimeout, l.m.cfg.NodeTimeout)
	return vote.FixedTimeout(limit)
}

// find scans the nodes that are up, and merges their candidates.
func (l *lister) find(ctx context.Context) node.Candidates {
	q := l.m.quorum
	reached := q.RunOnAll(ctx, node.Ping(), l.timeouts())
	l.failures.AddAll(reached)
	byNode := make([]node.Candidates, len(q.Nodes))
	var scans errgroup.Group
	for i, n := range q.Nodes {
		if reached[i].Vote != node.Yes {
			l.silent[i].Store(true)
			continue
		}
		scans.Go(func() error {
			var err error
			byNode[i], err = n.FindLocks(ctx, l.search)
			l.failures.Add(i, err)
			return nil
		})
	}
	_ = scans.Wait()
	all := node.Candidates{Keys: make(map[string]bool)}
	for _, found := range byNode {
		all.Add(found)
		all.Skipped = max(all.Skipped, found.Skipped)
		l.marks = max(l.marks, found.Marks)
	}
	return all
}

// describeAll reads the candidates again, because the scans have reached each of them at different times.
func (l *lister) describeAll(ctx context.Context, queued map[string]bool) (listing Listing) {
	keys := slices.Sorted(maps.Keys(queued))
	locks := make([]ListedLock, len(keys))
	isMark := make([]bool, len(keys))
	var reads errgroup.Group
	reads.SetLimit(maxParallelList)
	for i, key := range keys {
		if ctx.Err() != nil {
			break
		}
		resource := l.m.cfg.resource(key)
		if _, err := l.m.cfg.key(resource); err != nil || !strings.HasPrefix(key, l.search.Prefix) {
			continue
		}
		reads.Go(func() error {
			found := l.read(ctx, key)
			if isClearedMark(key, found) {
				return nil
			}
			locks[i] = l.describe(resource, found)
			isMark[i] = holdsMark(key, found)
			if queued[key] {
				locks[i].Waiters, locks[i].Waiting = l.m.listOwners(ctx, l.m.quorum.Send(node.Waiters(key)))
			}
			if locks[i].Shared {
				locks[i].Readers, locks[i].Reading = l.m.listOwners(ctx, l.m.quorum.Send(node.Readers(key)))
			}
			return nil
		})
	}
	_ = reads.Wait()
	for i, lock := range locks {
		switch {
		case lock.Nodes == 0 && lock.Waiting == 0:
		case isMark[i]:
			listing.Marks = append(listing.Marks, lock)
		default:
			listing.Locks = append(listing.Locks, lock)
		}
	}
	return listing
}

// holdsMark reports whether a read of key has found the mark of a scheduled run on any node.
func holdsMark(key string, found vote.Votes) bool {
	return slices.ContainsFunc(found, func(r *node.Result) bool { return r.Exists && jobmark.Is(key, r.Token) })
}

// read returns each node's view of key.
func (l *lister) read(ctx context.Context, key string) vote.Votes {
	r := l.m.quorum.NewRound()
	r.Op = node.Read(key, "")
	for i := range l.silent {
		if l.silent[i].Load() {
			r.Receive(i, &node.Result{Vote: node.No})
		} else {
			r.SendTo(i, &r.Op)
		}
	}
	r.Wait(ctx, l.timeouts(), vote.Tally.Complete)
	keys := r.Votes()
	l.failures.AddAll(keys)
	for i, result := range keys {
		if result.Vote == node.Failed {
			l.silent[i].Store(true)
		}
	}
	return keys
}

func (l *lister) describe(resource string, keys vote.Votes) ListedLock {
	lock := ListedLock{Resource: resource, Locked: keys.Tally().Won()}
	var token string
	for _, key := range keys {
		holds := func(r *node.Result) bool { return r.Holds(key.Token) }
		if n := keys.Count(holds); holds(key) && n > lock.Nodes {
			lock.Nodes = n
			token = key.Token
		}
	}
	if lock.Nodes == 0 {
		return lock
	}
	holders := holdersOf(keys, token)
	if holders.Tally().Won() {
		lock.Remaining = majorityTTL(holders)
	} else {
		lock.Remaining = longestLived(holders).TTL
	}
	lock.Shared = token == node.ReadersMarker
	owner, generated := node.Owner(token)
	if !generated || len(owner) > maxOwner || strings.ContainsFunc(owner, unicode.IsControl) {
		return lock
	}
	lock.Fence = storedFence(holders)
	// An application rarely writes one value to independent servers. With a single node, only the expiry is left.
	storedLikeLock := lock.Fence != 0 || lock.Nodes > 1 || len(keys) == 1 && lock.Remaining >= 0
	if storedLikeLock || isDefaultOwner(owner) || owner == l.m.cfg.Owner {
		lock.Owner = owner
	}
	return lock
}

// isDefaultOwner matches a host name, a process ID and an optional note.
var isDefaultOwner = regexp.MustCompile(`^[\w.-]+:[1-9]\d{0,9}( \(.+\))?$`).MatchString

// longestLived returns the yes vote whose key expires last. There must be one.
func longestLived(holders vote.Votes) (longest *node.Result) {
	for _, r := range holders {
		switch {
		case r.Vote != node.Yes:
		case r.TTL < 0:
			return r
		case longest == nil || r.TTL > longest.TTL:
			longest = r
		}
	}
	return longest
}
