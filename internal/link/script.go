package link

import (
	"crypto/fips140"
	"crypto/sha1" //nolint:gosec // Redis names scripts by their SHA-1
	"encoding/hex"
	"slices"
	"strings"
)

// A Script is a Lua script.
type Script struct{ Source string }

// A ScriptSet is a group of scripts that a handshake loads together. It ends with a marker, which is
// never run and names the others. A server that has the first script and the marker is taken to have them
// all. If its cache was flushed while they were being loaded, it lacks the first.
type ScriptSet struct {
	scripts []*Script
	marker  string // its digest
	digests map[*Script]string
}

// NewScriptSet returns the set of the given scripts.
func NewScriptSet(scripts ...*Script) *ScriptSet {
	s := &ScriptSet{digests: make(map[*Script]string)}
	var all strings.Builder
	for _, script := range scripts {
		s.add(script)
		all.WriteString(s.digests[script])
	}
	marker := &Script{Source: "return 'redlock " + digest(all.String()) + "'"}
	s.add(marker)
	s.marker = s.digests[marker]
	return s
}

func (s *ScriptSet) add(script *Script) {
	s.scripts = append(s.scripts, script)
	s.digests[script] = digest(script.Source)
}

func digest(source string) string {
	var sum [sha1.Size]byte
	// The digest is a name and protects nothing, but would panic under GODEBUG=fips140=only.
	fips140.WithoutEnforcement(func() { sum = sha1.Sum([]byte(source)) }) //nolint:gosec // see above
	return hex.EncodeToString(sum[:])
}

// existsCommands returns the commands that ask whether a server has the set, which may be nil.
func (s *ScriptSet) existsCommands() [][]string {
	if s == nil {
		return nil
	}
	return [][]string{{"SCRIPT", "EXISTS", s.digests[s.scripts[0]], s.marker}}
}

// A scriptState is whether a server had the scripts before the handshake.
type scriptState uint8

const (
	scriptsUnknown scriptState = iota // it has refused to tell
	scriptsMissing
	scriptsPresent
)

// parseScriptState interprets the replies to existsCommands.
func parseScriptState(replies []Reply) scriptState {
	switch {
	case len(replies) == 0 || len(replies[0].Items) != 2:
		return scriptsUnknown
	case replies[0].Items[0].N == 1 && replies[0].Items[1].N == 1:
		return scriptsPresent
	}
	return scriptsMissing
}

func (s *ScriptSet) loadCommands() (commands [][]string) {
	for _, script := range s.scripts {
		commands = append(commands, []string{"SCRIPT", "LOAD", script.Source})
	}
	return commands
}

// load makes the scripts callable by digest on a server that has been described. If the server refuses
// one, they are sent in full.
func (s *ScriptSet) load(server *Server, exec Exec) error {
	if s == nil {
		return nil
	}
	if server.scripts != scriptsPresent {
		replies, err := exec(s.loadCommands()...)
		if err != nil || slices.ContainsFunc(replies, func(r Reply) bool { return r.Kind == KindError }) {
			return err
		}
	}
	server.digests = s.digests
	return nil
}

// loadAheadLocked is like load, but puts the scripts ahead of a connection's first commands, which
// saves a round trip.
func (s *ScriptSet) loadAheadLocked(c *conn) {
	c.server.digests = s.digests
	done := func(r *Result) {
		if r.Reply.Kind == KindError {
			c.server.digests = nil
		}
	}
	for _, args := range s.loadCommands() {
		_ = c.sendLocked(&query{args, done}, Background) // the queue is empty
	}
}

// emptyScriptCommand shows whether the server runs scripts. Its argument is for hooks that expect a key.
var emptyScriptCommand = []string{"EVAL", "return 1", "0", ""}

// Eval runs a script that is not part of the set, during a handshake. A server that has the set has
// probably seen this script too, so it gets the digest first. An ACL that denies EVAL fails the call even
// then, or nobody would notice it before the server's next restart.
func (s *Server) Eval(exec Exec, script *Script, args ...string) (Reply, error) {
	if s.scripts == scriptsPresent {
		replies, err := exec(emptyScriptCommand, append([]string{"EVALSHA", digest(script.Source)}, args...))
		switch {
		case err != nil:
			return Reply{}, err
		case replies[0].Kind == KindError:
			return replies[0], nil
		case !replies[1].HasCode("NOSCRIPT"):
			return replies[1], nil
		}
	}
	replies, err := exec(append([]string{"EVAL", script.Source}, args...))
	if err != nil {
		return Reply{}, err
	}
	return replies[0], nil
}
