package node

import (
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/settings"
)

// Explain returns a *settings.Error that names the setting if only a change of configuration can
// fix err, and otherwise err, with a hint if the server has never replied.
func (n *Node) Explain(err error) error {
	fault, isFault := errors.AsType[*link.Fault](err)
	neverReached := errors.Is(err, link.ErrNoConnection) && !n.hasReplied.Load()
	switch {
	case isFault:
	case isDenied(err):
		fault = &link.Fault{Setting: "username", Problem: "denied a command for lack of an ACL permission: " + err.Error()}
	case link.HasCode(err, "NOAUTH", "WRONGPASS", "MOVED", "ASK", "unknown command"):
		fault = &link.Fault{Problem: "rejected a command that locks need: " + err.Error()}
	case neverReached && errors.As(err, new(*link.AnnouncedError)):
		return fmt.Errorf("%w (check that this host can reach the announced address)", err)
	case neverReached && hasClientTLS(&n.cfg.Settings): // its retries can hide the failure of a TLS handshake
		return fmt.Errorf("%w (check the address, the firewall and %s)", err, link.ClientTLS)
	case neverReached && n.tlsAdvice() != "":
		// Some hosted services accept a plain connection on their TLS port, and stay silent.
		return fmt.Errorf("%w (check the address and the firewall, or use %s if it requires TLS)", err, n.tlsAdvice())
	default:
		return err
	}
	field := settings.AtIndex("nodes", n.cfg.Index) + "." + fault.Setting
	return &settings.Error{Field: strings.TrimSuffix(field, "."), Msg: n.Name() + " " + fault.Problem}
}

// tlsAdvice returns what enables TLS for the configured addresses, or "" if they use it already.
func (n *Node) tlsAdvice() string {
	switch s := &n.cfg.Settings; {
	case s.Client != nil:
		return link.EnableTLS + " or " + link.ClientTLS
	case len(s.Sentinels) > 0 && !s.SentinelTLS:
		return link.EnableSentinelTLS
	case len(s.Sentinels) == 0 && s.TLSFor("") == nil:
		return link.EnableTLS
	}
	return ""
}

// hasClientTLS reports whether a node has a client with a TLSConfig.
func hasClientTLS(s *settings.Node) bool {
	switch client := settings.UnwrapClient(s.Client).(type) {
	case *redis.Client:
		return client.Options().TLSConfig != nil
	case *redis.ClusterClient:
		return client.Options().TLSConfig != nil
	}
	return false
}

// isDenied reports whether err is an error reply for lack of an ACL permission.
func isDenied(err error) bool {
	return link.HasCode(err, "NOPERM", "The user executing the script can't", "ACL failure in script")
}
