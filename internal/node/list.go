package node

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/jobmark"
	"github.com/redlock-go/redlock/internal/link"
)

const listCount = 1000 // keys per SCAN; a batch occupies the server for about a millisecond

// Candidates are the keys of a node that may be locks.
type Candidates struct {
	Keys    map[string]bool // true if the key has a queue of waiters
	Skipped int             // the number of other strings
	Marks   int             // the number of marks that are not in Keys; see [Search]
}

// Add adds the keys of other.
func (c *Candidates) Add(other Candidates) {
	for key, queued := range other.Keys {
		c.Keys[key] = c.Keys[key] || queued
	}
}

// A Search selects the keys for [Node.FindLocks].
type Search struct {
	Prefix     string
	MaxOthers  int  // the other strings of a master are included if it has no more than this
	CountMarks bool // the marks of jobs are only counted, because there can be millions
}

// FindLocks returns the keys of a search that have a queue, readers or a generated token, or are marks. On error it may
// return some keys.
func (n *Node) FindLocks(ctx context.Context, search Search) (Candidates, error) {
	var mu sync.Mutex
	all := Candidates{Keys: make(map[string]bool)} // guarded by mu
	err := n.ForEachMaster(ctx, func(master redis.UniversalClient) error {
		s := lockScan{master: master, search: search, found: Candidates{Keys: make(map[string]bool)}}
		err := s.run(ctx)
		mu.Lock()
		defer mu.Unlock()
		all.Add(s.found)
		all.Skipped += s.found.Skipped
		all.Marks += s.found.Marks
		return err
	})
	mu.Lock()
	defer mu.Unlock()
	return Candidates{maps.Clone(all.Keys), all.Skipped, all.Marks}, err
}

// A lockScan searches one master. It keeps only the candidates and the current batch in memory.
//
// It uses no script, because some servers let a script touch only the keys that it has declared.
type lockScan struct {
	master redis.Cmdable
	search Search
	found  Candidates
	others []string // the first MaxOthers of the skipped strings
}

func (s *lockScan) run(ctx context.Context) error {
	pattern := globEscaper.Replace(s.search.Prefix) + "*"
	if err := s.each(ctx, ReservedPrefix+"*}:{*}"+queueInfix+pattern, "zset", s.addQueues); err != nil {
		return err
	}
	err := s.each(ctx, pattern, "string", s.addStrings)
	if s.found.Skipped <= s.search.MaxOthers {
		s.found.Skipped = 0
		for _, key := range s.others {
			s.found.Keys[key] = false
		}
	}
	return err
}

// each calls add for each batch of the keys that match.
func (s *lockScan) each(ctx context.Context, pattern, keyType string, add func(context.Context, []string) error) error {
	var cursor uint64
	for ctx.Err() == nil { // a user's client may ignore ctx
		keys, next, err := s.master.ScanType(ctx, cursor, pattern, listCount, keyType).Result()
		if err == nil {
			err = add(ctx, keys)
		}
		if err != nil || next == 0 {
			return err
		}
		cursor = next
	}
	return ctx.Err()
}

func (s *lockScan) addQueues(_ context.Context, queues []string) error {
	for _, queue := range queues {
		// The pattern also matches the readers of a resource with such a name.
		if _, key, _ := strings.Cut(queue, queueInfix); queue == (Queue{Key: key}).name() {
			s.found.Keys[key] = true
		}
	}
	return nil
}

// addStrings reads as much of each key as identifies a generated token, in one round trip.
func (s *lockScan) addStrings(ctx context.Context, keys []string) error {
	pipeline := s.master.Pipeline()
	starts := make([]*redis.StringCmd, len(keys))
	for i, key := range keys {
		end := int64(randomDigits)
		if s.search.CountMarks && jobmark.IsNamedByRecipe(key) { // the note of a mark ends its token
			end = maxValue - 1
		}
		starts[i] = pipeline.GetRange(ctx, key, 0, end)
	}
	_, err := pipeline.Exec(ctx)
	_, isReply := errors.AsType[redis.Error](err)
	fromSentinel := errors.Is(err, redis.Nil) // GETRANGE has no nil reply
	if err != nil && !isReply || fromSentinel {
		return err
	}
	for i, key := range keys {
		if err := s.addString(key, starts[i]); err != nil {
			return err
		}
	}
	return nil
}

func (s *lockScan) addString(key string, start *redis.StringCmd) error {
	ours := isOurs(start.Val()) || jobmark.IsGocron(key)
	_, known := s.found.Keys[key]
	var err error
	if start.Err() != nil {
		err = link.Sanitize(start.Err())
	}
	switch {
	case known:
	case err == nil && !ours:
		s.found.Skipped++
		if s.found.Skipped <= s.search.MaxOthers {
			s.others = append(s.others, key)
		}
	case err == nil && s.search.CountMarks && jobmark.Is(key, start.Val()):
		s.found.Marks++
	case err == nil, link.HasCode(err, "MOVED", "ASK", "TRYAGAIN"): // a later read follows the redirect
		s.found.Keys[key] = false
	case link.HasCode(err, "WRONGTYPE"): // replaced since the scan
	case link.HasCode(err, "NOPERM") && strings.Contains(err.Error(), " to access "): // not one of this user's locks
	default:
		return err
	}
	return nil
}
