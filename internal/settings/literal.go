package settings

import (
	"regexp"
	"strings"
	"unicode"
)

const (
	msgTogether    = "; if it is in use, stop all processes before you change it"
	msgPlaceholder = "contains a variable or a template, which is not expanded; write its value"
	msgHostAndPort = "write a host and a port as host:port, without a space, or as [host, port]"
	msgQuotes      = `contains quotation marks; enclose the value in one pair of straight quotes (")`
)

var (
	// hasPlaceholder matches ${A}, $(A), $A, %A%, {{A}}, #{A} and <%= A %>, but not the hash tag {a}.
	hasPlaceholder  = regexp.MustCompile(`\$[{(]|\$[A-Z_]{2}|%[A-Z_]{2,}%|\{\{|#\{|<%`).MatchString
	hasVariable     = regexp.MustCompile(`\$[a-zA-Z]|%[a-z_]{3,}%`).MatchString // too common in passwords for an address
	hasQuotes       = regexp.MustCompile("^[\"'`]|[\\p{Pi}\\p{Pf}„‚]").MatchString
	hasCurlyQuotes  = regexp.MustCompile(`[\p{Pi}\p{Pf}]`).MatchString
	startsWithDash  = regexp.MustCompile(`^(-[^\s-]|[–—])`).MatchString
	hasTwoAddresses = regexp.MustCompile(`:\d+(/\d+)?,? +[\w.-]+:\d+(/\d+)?$`).MatchString
	hasSpacedPort   = regexp.MustCompile(`^(\w+://)?[\w.-]+( *[:,]? +| +:)\d{1,5}$`).MatchString
	userinfo        = regexp.MustCompile(`[^/\s]*@`)

	// connectionString matches the start of "host:6380,password=secret,ssl=True", or one of its options.
	connectionString = regexp.MustCompile(`(?i)^(?:([\w.-]+:\d+),)?(?:[^@/?]*,)? *(?:password|ssl|user|abortConnect) *=`)
)

// CheckLiteral rejects text from a file that is unlikely to be meant as it stands. It is for a setting that
// accepts anything, so that a mistake would go unnoticed.
func CheckLiteral(text, field string) error {
	switch {
	case hasPlaceholder(text), hasVariable(text):
		return errorf(field, msgPlaceholder+msgTogether)
	case hasQuotes(text):
		return errorf(field, msgQuotes+msgTogether)
	case strings.TrimSpace(text) != text, strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }):
		return errorf(field, "contains an invisible character, or starts or ends with white space"+msgTogether)
	}
	return nil
}

// explainTyping returns the slip that has made an address invalid, or "" if it finds none. The parser would
// only name the first character that it cannot accept.
func explainTyping(address string) string {
	if cause := explainConnectionString(address); cause != "" {
		return cause
	}
	address = userinfo.ReplaceAllString(address, "") // a password can contain anything
	address, _, _ = strings.Cut(address, "password=")
	switch {
	case strings.Contains(address, " - "):
		return msgIndented
	case startsWithDash(address):
		return "starts with a dash; in a YAML list, write a plain hyphen and a space before each entry"
	case strings.HasPrefix(address, "("):
		return "parentheses do not make a pair; " + msgHostAndPort
	case hasSpacedPort(address):
		return msgHostAndPort
	case hasPlaceholder(address):
		return msgPlaceholder
	case hasCurlyQuotes(address):
		return msgQuotes
	case hasTwoAddresses(address):
		return msgSeveral
	}
	return ""
}

// explainConnectionString shows the URI for a connection string of StackExchange.Redis, which Azure hands out.
// It returns "" for any other text.
func explainConnectionString(text string) string {
	hasUserinfo := strings.Contains(text, "@") // then the match may be part of a password
	if !hasUserinfo {
		text = strings.TrimPrefix(strings.TrimPrefix(text, "rediss://"), "redis://")
	}
	match := connectionString.FindStringSubmatch(text)
	if match == nil {
		return ""
	}
	address := match[1]
	if address == "" || hasUserinfo {
		address = "HOST:PORT"
	}
	return "a .NET connection string is not an address; write rediss://:PASSWORD@" + address +
		", or redis:// for a server without TLS"
}
