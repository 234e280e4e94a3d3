package link

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/redlock-go/redlock/internal/grace"
)

// One check tells whether a node still has its server. This file has its commands, and reads their replies for package
// grace. The transports decide when to send it, and end their session if it fails.

// The commands that identify a server.
var (
	InfoServerCommand      = []string{"INFO", "server"}
	InfoReplicationCommand = []string{"INFO", "replication"}
)

// CheckCommands returns the commands of the check. HELLO replaces an INFO replication that shows no promotion.
func (s *Server) CheckCommands() [][]string {
	roleCommand := InfoReplicationCommand
	if s.hello != nil && s.Replication.Info().Field("master_replid2") == "" {
		roleCommand = s.hello
	}
	if s.Identifiable() {
		return [][]string{InfoServerCommand, roleCommand}
	}
	return [][]string{roleCommand}
}

// keyField precedes the key that ends the reply to the check of a cluster's master.
const keyField = "\r\nkey:"

// Info returns r as a reply to INFO. It omits the key of a check, whose text could pass for further fields.
func (r *Reply) Info() grace.Info {
	info, _, _ := bytes.Cut(r.Text, []byte(keyField))
	return info
}

// CheckedKey returns the key that a cluster's master has received with a check, if r, its reply, has one.
func (r *Reply) CheckedKey() (key string, found bool) {
	_, text, found := bytes.Cut(r.Text, []byte(keyField))
	return string(text), found
}

// HasRunID reports whether r is a reply to INFO that names a server.
func (r *Reply) HasRunID() bool { return r.Info().RunID() != "" }

// role returns the role in a reply to HELLO or INFO, or "".
func role(r *Reply) string {
	role := cmp.Or(string(r.Field("role").Text), r.Info().Field("role"))
	if role == "slave" {
		return "replica"
	}
	return role
}

// IsFromReplica reports whether r is a replica's reply to HELLO or INFO.
func (r *Reply) IsFromReplica() bool { return role(r) == "replica" }

// CheckUnchanged returns an error if a reply to HELLO or INFO shows another server.
func (s *Server) CheckUnchanged(r *Reply) error {
	switch now := (grace.Identity{RunID: r.Info().RunID(), Role: role(r), Promotion: r.Info().Promotion()}); {
	case !s.IsReplacedBy(now):
		return nil
	case now.Role != "" && now.Role != s.Role:
		return fmt.Errorf("the server is now a %s", now.Role)
	}
	return ErrServerChanged
}

// RefusesCheck reports whether the service or the ACL refuses the check of a cluster's master, given the reply to one.
// The refusals of services have no common text, so any lasting error counts.
func (r *Reply) RefusesCheck() bool {
	deniesKey := r.HasCode("NOPERM") && bytes.Contains(r.Text, []byte(" to access ")) // a key, and not a command
	transient := r.NeedsReconnect() || r.HasCode("ASK", "TRYAGAIN", "BUSY", "WRONGPASS", "max number of clients")
	return !r.HasRunID() && !transient && !deniesKey
}

// RefusalCause returns why the check was refused, given a reply for which RefusesCheck is true.
func (r *Reply) RefusalCause() string {
	if err := r.Error(); err != nil {
		return err.Error()
	}
	return cmp.Or(r.Info().Field("error"), "the reply has no run_id")
}
