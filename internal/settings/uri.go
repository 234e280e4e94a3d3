package settings

import (
	"cmp"
	"net/url"
	"regexp"
	"strings"
	"unicode"

	"github.com/redis/go-redis/v9"
)

const msgUnescapedPassword = "ambiguous URI; percent-encode the password " +
	"(/ as %2F, ? as %3F, # as %23, @ as %40, & as %26)"

var (
	// Docker writes addresses with the scheme tcp.
	isKnownScheme = regexp.MustCompile(`(?i)^((rediss?|valkeys?)(\+cluster|[+-]sentinel)?|unix|tcp)$`).MatchString
	hasMasterName = regexp.MustCompile(`(?i)(^|&)master[_-]?name=`).MatchString
	isDurationKey = regexp.MustCompile(`_(timeout|backoff|time|lifetime|jitter)$`).MatchString
	hasEscape     = regexp.MustCompile(`%[0-9A-Fa-f]{2}`).MatchString

	// hasMistypedTLSScheme matches a scheme that means TLS, but lacks a part of its "://". It would pass for the
	// user name of a node without TLS. A host of that name, as in rediss:6379, does not match.
	hasMistypedTLSScheme = regexp.MustCompile(`(?i)(^|,)(rediss|valkeys)(\+cluster|[+-]sentinel)?` +
		`(:/[^/]|//|(:[^/]|[/;\\])[^?]*@)`).MatchString
)

// parseURI parses a URI; rest is the part after "://". It does not use
// [url.Parse], whose errors quote the password.
//
// Generated passwords often contain an unescaped /, ? or #. If the standard
// interpretation fails, parseURI tries each later @ as the end of the password,
// and accepts the URI if exactly one of them yields a valid node.
func parseURI(scheme, rest, field string) (Node, error) {
	authorityEnd := strings.IndexAny(rest+"/", "/?#")
	authority := rest[:authorityEnd]
	node, err := parseURIAt(scheme, rest, strings.LastIndexByte(authority, '@'), field)
	maybeUnescaped := strings.Contains(rest[authorityEnd:], "@") && strings.Contains(rest, ":")
	if err == nil || !maybeUnescaped {
		return node, err
	}
	if strings.Count(rest[authorityEnd:], "@") > maxPasswordEnds {
		return Node{}, errorf(joinField(field, "password"), "%s", msgUnescapedPassword)
	}
	var candidates []Node
	for i := authorityEnd; i < len(rest); i++ {
		if rest[i] != '@' {
			continue
		}
		if node, err := parseURIAt(scheme, rest, i, field); err == nil {
			candidates = append(candidates, node)
		}
	}
	// "a:12" can be a host and port, or a user and the start of a password.
	ambiguous := len(candidates) != 1 || isHostPort(authority)
	if ambiguous {
		return Node{}, errorf(joinField(field, "password"), "%s", msgUnescapedPassword)
	}
	return candidates[0], nil
}

// parseURIAt parses a URI whose userinfo ends at the @ at rest[userinfoEnd].
// If there is no userinfo, userinfoEnd is -1.
func parseURIAt(scheme, rest string, userinfoEnd int, field string) (Node, error) {
	userinfo := rest[:max(userinfoEnd, 0)]
	rest = rest[userinfoEnd+1:]
	username, password, _ := strings.Cut(userinfo, ":")

	b := newNodeBuilder(field)
	scheme, clusterScheme := strings.CutSuffix(scheme, "+cluster")
	scheme, viaSentinel := cutSentinelScheme(scheme)
	if viaSentinel {
		rest = b.acceptLettuceMaster(rest)
	}
	location, query, _ := strings.Cut(rest, "?")
	hosts, path, _ := strings.Cut(location, "/")

	// In a go-redis failover URI, the userinfo and the scheme apply to the Sentinels.
	failover := hasMasterName(query)
	if failover && viaSentinel && userinfo != "" {
		b.fail("master_name", "leaves open whose credentials precede the @; "+msgSentinelForm)
	}
	if failover {
		b.setEscaped("sentinel_username", username)
		b.setEscaped("sentinel_password", password)
	} else {
		b.setEscaped("username", username)
		b.setEscaped("password", password)
	}
	if strings.HasSuffix(location, ",") {
		b.fail("", msgEmptyAddress)
	}
	hosts = b.unescape("host", hosts)
	if strings.ContainsFunc(rest, unicode.IsSpace) || strings.Contains(rest, "#") {
		b.fail("", "URI contains white space or #; encode a space as %%20 and # as %%23")
	}
	switch {
	case scheme == "unix":
		if hosts != "" || path == "" {
			b.fail("socket", "URI has no absolute path; use unix:///path, with three slashes")
		}
		b.setEscaped("socket", "/"+path)
	case viaSentinel:
		b.setHosts(hosts)
		b.setSentinelPath(strings.Trim(path, "/"))
	default:
		b.setHosts(hosts)
		b.setEscaped("db", strings.Trim(path, "/"))
	}

	tlsScheme := scheme == "rediss" || scheme == "valkeys"
	b.node.TLS = tlsScheme
	b.node.SentinelTLS = tlsScheme && (failover || viaSentinel)
	b.setQuery(query)
	if viaSentinel {
		b.checkSentinelURI(userinfo)
	}
	b.detectCluster(clusterScheme, failover)
	if strings.HasSuffix(b.node.Master, ",") {
		b.fail("", msgEmptyAddress)
	}
	if tlsScheme && !b.node.TLS {
		b.fail(b.setBy[&b.node.TLS], "cannot be false with %s://, which enables TLS", scheme)
	}
	return b.build()
}

// detectCluster decides, once the query is set, whether a URI names a cluster.
// Without a master name, addr parameters make it a go-redis cluster URI.
func (b *nodeBuilder) detectCluster(clusterScheme, failover bool) {
	n := &b.node
	disabled := b.setBy[b.targets["cluster"]] != "" && !b.hostIsSeed
	hasMoreSeeds := len(b.moreAddresses) > 0 && !failover
	switch {
	case hasMoreSeeds && n.Master != "":
		b.fail("addr", "requires master_name instead of master")
	case !clusterScheme && !hasMoreSeeds && !b.hostIsSeed:
		return
	case disabled:
		b.fail("cluster", "cannot be false with a +cluster scheme or addr, which select a cluster")
	}
	if hasMoreSeeds && n.TLS {
		n.ServerName = cmp.Or(n.ServerName, n.Host) // as in redis.ParseClusterURL
	}
	b.hostIsSeed = true
	n.Cluster = n.Sentinels // setHosts stored several hosts there
	n.Sentinels = nil
}

// setHosts sets the host and port, or the Sentinels if there are several hosts.
func (b *nodeBuilder) setHosts(hosts string) {
	if strings.Contains(hosts, ",") {
		if strings.HasPrefix(hosts, ",") || strings.Contains(hosts, ",,") {
			b.fail("", msgEmptyAddress)
		}
		b.set("sentinels", normalize(strings.Split(hosts, ",")))
		return
	}
	host, port, err := splitHostPort(hosts)
	if err != nil {
		b.fail("host", "invalid address: %v", err)
	}
	b.implicitHost = host == ""
	b.set("host", cmp.Or(host, "localhost"))
	b.setEscaped("port", port)
}

// unescape percent-decodes a URI component. In a component without any valid
// escape sequence, % is a literal character.
func (b *nodeBuilder) unescape(key, escaped string) string {
	if !hasEscape(escaped) {
		return escaped
	}
	text, err := url.PathUnescape(escaped)
	if err != nil {
		b.fail(key, "invalid percent-encoding; write a literal %% as %%25")
	}
	return text
}

// setEscaped decodes and sets an optional URI component, unless it is empty.
func (b *nodeBuilder) setEscaped(key, escaped string) {
	if escaped != "" {
		b.set(key, b.unescape(key, escaped))
	}
}

// setQuery sets the query parameters in the order in which they appear.
func (b *nodeBuilder) setQuery(query string) {
	for pair := range strings.SplitSeq(query, "&") {
		if b.err != nil {
			return
		}
		if pair == "" {
			continue
		}
		key, escaped, _ := strings.Cut(pair, "=")
		isPassword := isPasswordKey(key)
		if !isPassword { // in a password, + is a literal character
			escaped = strings.ReplaceAll(escaped, "+", "%20")
		}
		value := b.unescape("", escaped)
		switch key {
		case "host", "port", "socket", "sentinels":
			b.fail(key, "not allowed as a query parameter; put the address before the question mark")
		case "addr":
			b.moreAddresses = append(b.moreAddresses, value)
			continue
		}
		if b.targets[key] == nil {
			value = b.registerGoRedisOption(key, value)
		}
		b.set(key, value)
		if value == "" { // probably an unset variable, so not even a password may be empty
			b.fail(key, "must not be empty")
		}
		if isPassword {
			b.afterPassword = true
		}
	}
}

// registerGoRedisOption adds a target for key if go-redis accepts it as a query
// parameter, so that both libraries can share a URI. It returns the value to set.
// Only dial_timeout has an effect: the other options configure pools, retries
// and timeouts that do not exist here.
func (b *nodeBuilder) registerGoRedisOption(key, value string) string {
	option := value
	d, durationErr := ParseDuration(value)
	if durationErr == nil && isDurationKey(key) {
		option = d.String()
	}
	uri := "redis://h?" + url.Values{key: {option}}.Encode()
	opts, err := redis.ParseURL(uri)
	if isUnknownOption(err) {
		_, err = redis.ParseFailoverURL(uri)
	}
	if isUnknownOption(err) {
		_, err = redis.ParseClusterURL(uri)
	}
	switch {
	case isUnknownOption(err):
		return value
	case err != nil && durationErr != nil && isDurationKey(key):
		b.fail(key, "%v", durationErr)
		return value
	case err != nil:
		b.fail(key, "invalid value for this go-redis option; see redis.ParseURL")
		return value
	case key == "dial_timeout" && opts.DialTimeout > 0:
		b.targets[key] = b.targets["timeout"]
		return opts.DialTimeout.String()
	default:
		b.targets[key] = new(string)
		return "ignored" // a placeholder, because go-redis allows an empty value and set does not
	}
}

// isUnknownOption reports whether go-redis rejected the name of a parameter.
func isUnknownOption(err error) bool {
	return err != nil && strings.Contains(err.Error(), "unexpected option")
}
