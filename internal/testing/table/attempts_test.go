package table

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/node"
	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
)

// The public API shows neither single attempts nor connections, so a run records what the servers see of them.

// An attempt is one try to acquire an exclusive lock or a permit, as the near servers have seen it.
type attempt struct {
	key, token string
	at         time.Duration // when it reached the first of them
	found      []string      // the value of the key on each, or "" if it has granted the attempt
}

// A refusal is the answer of a near server, to an attempt or a survey, that a key exists.
type refusal struct {
	key, value string
	at         time.Duration
}

// A repair identifies the repairs of one lock on one server.
type repair struct {
	server     *fakeredis.Node
	key, token string
}

var (
	setDigest     = redis.NewScript(scripts.Set).Hash()
	acquireDigest = redis.NewScript(scripts.Acquire).Hash()
	readerDigest  = redis.NewScript(scripts.Reader).Hash()
	surveyDigest  = redis.NewScript(scripts.Survey).Hash()
	repairDigest  = redis.NewScript(scripts.Repair).Hash()
	releaseDigest = redis.NewScript(scripts.Release).Hash()
)

// noteCommand records what a server is about to execute. Of a far server, it records only the repairs.
func (r *run) noteCommand(server *fakeredis.Node, roundTrip time.Duration, c fakeredis.Command) {
	name, keys, args := splitCommand(c)
	if roundTrip != near && name != repairDigest {
		return
	}
	switch name {
	case "SET", setDigest, acquireDigest:
		r.noteAttempt(server, keys[0], args[0])
	case "EXISTS", surveyDigest: // a cluster is surveyed with EXISTS
		for _, key := range keys {
			r.noteRefusal(server, key)
		}
	case readerDigest:
		isAttempt := args[0] == "acquire" || args[0] == "arrive"
		if isAttempt && server.Get(keys[0]) != node.ReadersMarker {
			r.noteRefusal(server, keys[0])
		} else if args[0] == "release" {
			r.noteRelease(args[1])
		}
	case releaseDigest:
		r.noteRelease(args[0])
	case repairDigest:
		r.noteRepair(server, keys[0], args[0])
	case "HELLO":
		r.noteTime(&r.connectedAt)
	case "PEXPIRE": // outside a script, only the probe of a pool
		r.noteTime(&r.probedAt)
	}
}

// splitCommand returns the name of a command or the digest of its script, its keys, and the other arguments.
// The first argument of a plain command counts as its key.
func splitCommand(c fakeredis.Command) (name string, keys, args []string) {
	if c.Name == "EVALSHA" {
		count, _ := strconv.Atoi(c.Args[1])
		return c.Args[0], c.Args[2 : 2+count], c.Args[2+count:]
	}
	count := min(len(c.Args), 1)
	return c.Name, c.Args[:count], c.Args[count:]
}

func (r *run) noteAttempt(server *fakeredis.Node, key, token string) {
	value := r.noteRefusal(server, key)

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.attempts[token] == nil {
		r.attempts[token] = &attempt{key: key, token: token, at: r.now()}
	}
	r.attempts[token].found = append(r.attempts[token].found, value)
}

// noteRefusal records a refusal if the server has the key, and returns its value.
func (r *run) noteRefusal(server *fakeredis.Node, key string) (value string) {
	if value = server.Get(key); value != "" {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.refusals = append(r.refusals, refusal{key, value, r.now()})
	}
	return value
}

func (r *run) noteRelease(token string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.releases[token] = span{cmp.Or(r.releases[token].from, r.now()), r.now()}
}

// noteRepair records the other attempt whose key blocks a repair, or that none does.
func (r *run) noteRepair(server *fakeredis.Node, key, token string) {
	value := server.Get(key)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch id := (repair{server, key, token}); {
	case value == "" || value == token:
		delete(r.blockers, id)
	case !slices.Contains(r.blockers[id], value):
		r.blockers[id] = append(r.blockers[id], value)
	}
}

func (r *run) noteTime(times *[]time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*times = append(*times, r.now())
}
