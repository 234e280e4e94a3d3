package fakeredis

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// An acl is the permissions of all clients of a node.
type acl struct {
	commands       []string // in capitals, such as GET or SCRIPT|LOAD, or @ALL
	keys, channels []*regexp.Regexp
}

// SetACL restricts all clients, as ACL SETUSER does for a new user of Redis 7. It knows the rules
// +command, +command|subcommand, +@all, ~key and &channel, in which only * is special, and ignores others.
func (n *Node) SetACL(rules ...string) {
	a := new(acl)
	for _, rule := range rules {
		switch kind, name := rule[0], rule[1:]; kind {
		case '+':
			a.commands = append(a.commands, strings.ToUpper(name))
		case '~':
			a.keys = append(a.keys, compileGlob(name))
		case '&':
			a.channels = append(a.channels, compileGlob(name))
		}
	}
	n.set(func() { n.acl = a })
}

func compileGlob(pattern string) *regexp.Regexp {
	return regexp.MustCompile("(?s)^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
}

// denial returns the error for a command that the ACL does not allow, or nothing. a may be nil.
func (a *acl) denial(name string, args []string) string {
	if a == nil || slices.Contains(early, name) {
		return ""
	}
	granted := func(command string) bool {
		return command == "@ALL" || command == name || command == fullName(name, args)
	}
	switch {
	case !slices.ContainsFunc(a.commands, granted):
		return fmt.Sprintf("NOPERM this user has no permissions to run the '%s' command", strings.ToLower(name))
	case !allMatch(a.channels, channelsOf(name, args)):
		return "NOPERM this user has no permissions to access one of the channels used as arguments"
	case !slices.Contains(shardedPubSub, name) && !allMatch(a.keys, keysOf(name, args)):
		return "NOPERM this user has no permissions to access one of the keys used as arguments"
	}
	return ""
}

func channelsOf(name string, args []string) []string {
	switch name {
	case "PUBLISH", "SPUBLISH":
		return args[:min(1, len(args))]
	case "SUBSCRIBE", "SSUBSCRIBE":
		return args
	}
	return nil
}

func allMatch(patterns []*regexp.Regexp, names []string) bool {
	for _, name := range names {
		if !slices.ContainsFunc(patterns, func(p *regexp.Regexp) bool { return p.MatchString(name) }) {
			return false
		}
	}
	return true
}
