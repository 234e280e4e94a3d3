package link

import (
	"crypto/fips140"
	"crypto/sha1"
	"encoding/hex"
	"slices"
)

// A Script is a Lua script.
type Script struct {
	Source string
	digest string // empty unless the script is in a ScriptSet
}

// A ScriptSet is the scripts that a handshake loads if the server lacks any, so that a user who may
// not send EVAL can call them. A command that finds its script missing all the same is sent again with
// [Request.SendSource]. A nil ScriptSet is empty.
type ScriptSet []*Script

// NewScriptSet returns the set of the given scripts.
func NewScriptSet(scripts ...*Script) ScriptSet {
	for _, script := range scripts {
		var sum [sha1.Size]byte
		// The digest is a name and protects nothing, but would panic under GODEBUG=fips140=only.
		fips140.WithoutEnforcement(func() { sum = sha1.Sum([]byte(script.Source)) }) //nolint:gosec // see above
		script.digest = hex.EncodeToString(sum[:])
	}
	return scripts
}

// existsCommands returns the commands that ask whether a server has the scripts.
func (s ScriptSet) existsCommands() [][]string {
	if len(s) == 0 {
		return nil
	}
	args := []string{"SCRIPT", "EXISTS"}
	for _, script := range s {
		args = append(args, script.digest)
	}
	return [][]string{args}
}

// allExist interprets the replies to existsCommands.
func allExist(replies []Reply) bool {
	missing := func(r Reply) bool { return !r.IsInteger(1) }
	return len(replies) > 0 && len(replies[0].Items) > 0 && !slices.ContainsFunc(replies[0].Items, missing)
}

// Load loads the scripts on a server that has been described, unless it has them. If it refuses one,
// they are all sent in full.
func (s ScriptSet) Load(server *Server, exec Exec) error {
	if server.HasScripts || len(s) == 0 {
		return nil
	}
	var commands [][]string
	for _, script := range s {
		commands = append(commands, []string{"SCRIPT", "LOAD", script.Source})
	}
	replies, err := exec(commands...)
	server.HasScripts = err == nil && !slices.ContainsFunc(replies, func(r Reply) bool { return r.Kind == KindError })
	return err
}
