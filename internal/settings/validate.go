package settings

import (
	"regexp"
	"strings"
)

var (
	isMasterName = regexp.MustCompile(`^[^\pZ\pC\x{FFFD}]*$`).MatchString
	isClientName = regexp.MustCompile(`^[!-~]*$`).MatchString
)

// validateSentinel checks that the Sentinel settings are complete or absent.
func (b *nodeBuilder) validateSentinel() {
	n := &b.node
	if n.Sentinels == nil {
		const msg = "requires Sentinel addresses; set sentinels"
		switch {
		case n.Master != "":
			b.fail("master", msg)
		case n.SentinelUsername != "":
			b.fail("sentinel_username", msg)
		case n.SentinelPassword != "":
			b.fail("sentinel_password", msg)
		case n.SentinelTLS:
			b.fail("sentinel_tls", msg)
		}
		return
	}
	hasAddress := n.Host != "" || n.Port != 0 || n.Socket != ""
	switch {
	case hasAddress:
		b.fail("sentinels", "cannot be combined with host, port or socket")
	case len(n.Sentinels) == 0:
		b.fail("sentinels", "list is empty; at least one address is required")
	case n.Master == "":
		b.fail("master", "several hosts in one URI are Sentinels; for independent nodes, repeat the scheme, "+
			"as in redis://a,redis://b; for a cluster, use redis+cluster://; for Sentinel, add the missing master name")
	case strings.Contains(strings.ToLower(n.Master), "password="): // the name appears in logs
		b.fail("master", "contains a password parameter; separate parameters with &")
	case !isMasterName(n.Master):
		b.fail("master", "contains white space, a control character or invalid UTF-8")
	}
}

// validateAddress checks the socket, or the host and port.
func (b *nodeBuilder) validateAddress() {
	n := &b.node
	needsHost := n.Sentinels == nil && n.Cluster == nil && n.Client == nil
	switch {
	case n.Socket != "":
		b.validateSocket()
	case n.Host == "" && needsHost:
		b.fail("host", "missing address; set host, socket, sentinels or cluster")
	case n.Host != "" && !isHost(n.Host):
		b.fail("host", "invalid address: %s", explainAddress(n.Host))
	case n.Port < 0 || n.Port > 65535:
		b.fail("port", "out of range; must be from 1 to 65535")
	}
}

func (b *nodeBuilder) validateSocket() {
	n := &b.node
	err := checkSocketPath(n.Socket)
	switch {
	case n.Host != "" || n.Port != 0:
		b.fail("socket", "cannot be combined with host or port")
	case err != nil:
		b.fail("socket", "invalid path: %v", err)
	case n.usesTLS():
		b.fail("tls", "not supported on a Unix socket")
	}
}

// validateOptions checks the settings that apply to every kind of address.
func (b *nodeBuilder) validateOptions() {
	n := &b.node
	hasStaticCredentials := n.Username != "" || n.Password != ""
	anyTLS := n.usesTLS() || n.SentinelTLS
	switch {
	case n.Credentials != nil && hasStaticCredentials:
		b.fail("Credentials", "cannot be combined with a username or password")
	case n.ConnectTimeout < 0:
		b.fail("timeout", "must be positive, got %v", n.ConnectTimeout)
	case n.DB < 0:
		b.fail("db", "must not be negative, got %d", n.DB)
	case n.Replicas < 0:
		b.fail("replicas", "must not be negative, got %d", n.Replicas)
	case n.ServerName != "" && !anyTLS:
		b.fail("tls_server_name", msgTLSDisabled)
	case !isClientName(n.ClientName):
		b.fail("client_name", "must be printable ASCII without spaces")
	}
}
