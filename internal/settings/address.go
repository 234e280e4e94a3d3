package settings

import (
	"errors"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	defaultRedisPort    = 6379
	defaultSentinelPort = 26379
)

var (
	isHostName = regexp.MustCompile(`^[\pL\p{Nd}_.][\pL\p{Nd}_.-]*$`).MatchString
	isHostPort = regexp.MustCompile(`^([^:]+|\[.+\]):\d+$`).MatchString

	// isURITail matches what remains if a list is split inside a password, such as /secret@host:6379/0. Without a
	// port, the @ must be in the first element, because /run/redis@main is an ordinary path.
	isURITail = regexp.MustCompile(`(@[^/]*:\d+|^/[^/]*@[^/]+)(/\d+)?$`).MatchString

	hasSocketSuffix    = regexp.MustCompile(`\.sock(et)?$`).MatchString
	startsWithUserinfo = regexp.MustCompile(`^/[^/]*:[^/]*@/`).MatchString
)

func joinHostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// splitHostPort is like [net.SplitHostPort], but the port is optional and errors
// do not quote the address.
func splitHostPort(address string) (host, port string, err error) {
	host, port, err = net.SplitHostPort(address)
	if err != nil {
		host, port, err = net.SplitHostPort(address + ":")
	}
	switch {
	case err != nil:
		err = errors.New("misplaced colon or bracket; use host:port, or [host]:port for IPv6")
	case strings.HasPrefix(address, "[") && !strings.Contains(host, ":"):
		err = errors.New("the brackets do not contain an IPv6 address")
	}
	return host, port, err
}

// isHost reports whether host is a host name or an IP address. It is strict so
// that a misplaced URI is rejected before its password reaches a DNS resolver.
func isHost(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return isHostName(host)
	}
	return ip.Zone() == "" || isHostName(ip.Zone())
}

// explainAddress returns the reason why an address or host was rejected,
// without quoting it.
func explainAddress(address string) string {
	host, _, err := splitHostPort(address)
	switch cause := explainTyping(address); {
	case cause != "":
		return cause
	case strings.Contains(address, "://"):
		return "a URI is not allowed here; use a host name or an IP address"
	case err != nil:
		return err.Error()
	case host == "":
		return "the host is empty"
	case !isHost(host):
		return "a host name may contain only letters, digits, dots, hyphens and underscores"
	default:
		return "the port must be a number from 1 to 65535 and be set only once"
	}
}

// checkSocketPath validates the path of a Unix socket. The path appears in logs,
// so anything that resembles a URI or a query is rejected.
func checkSocketPath(socket string) error {
	switch {
	case strings.Contains(socket, "://"):
		return errors.New("a URI is not allowed here")
	case !strings.HasPrefix(socket, "/"):
		return errors.New("must be absolute")
	case strings.HasPrefix(socket, "//"):
		return errors.New("must start with a single slash")
	case strings.HasSuffix(socket, "/"):
		return errors.New("must not end with a slash")
	case strings.Contains(socket, "?"):
		return errors.New("contains a question mark; to add settings, use unix:///path?db=1")
	case strings.Contains(socket, ","):
		return errors.New("contains a comma; a node has only one socket")
	case strings.Contains(strings.ToLower(socket), "password="):
		return errors.New("contains a password parameter; start the parameters with a question mark")
	case startsWithUserinfo(socket):
		return errors.New("starts with a password; use unix://:password@/path")
	case isURITail(socket) && !hasSocketSuffix(socket):
		return errors.New("looks like the end of a URI; percent-encode the password (/ as %2F, a space as %20)")
	case strings.ContainsFunc(socket, unicode.IsControl), strings.ContainsRune(socket, utf8.RuneError):
		return errors.New("contains a control character or invalid UTF-8")
	}
	return nil
}
