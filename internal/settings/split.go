package settings

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

const (
	msgEmptyAddress = "address is empty; check for an extra comma or an unset variable"
	msgBarePort     = "a port is not an address; write host:port, without spaces"
	msgSeveral      = "several nodes in one address; make each a list entry, or use commas and ParseNodes"
	msgIndented     = "a list entry is indented too far, and continues this one; align the dashes"
	msgNotAddress   = "a command, option, label or list marker is not an address; list only the addresses"

	msgSplitPassword = "may be a part of a password; percent-encode the password (a space as %20, a comma as %2C), " +
		"or start this node with its scheme"
)

var (
	spaceSeparator = regexp.MustCompile(`,\s+|\s+,?\s*`)                   // white space, with an optional comma
	commaSeparator = regexp.MustCompile(`,(/|[\w+.-]+:/|["'][\w+.-]+://)`) // a comma before a path or a scheme

	// These match the start or the end of a URI that can have several hosts.
	startsHostList = regexp.MustCompile(`(?i)^\w+(\+cluster|[+-]sentinel)://`).MatchString
	endsHostList   = regexp.MustCompile(`(?i)[?&](master([_-]?name)?=|cluster=(t|1|yes|on))`).MatchString

	endsInPassword = regexp.MustCompile(`(?i)[?&][\w-]*password=[^&\s]*$`).MatchString

	// These match text that could be mistaken for an address.
	isBarePort    = regexp.MustCompile(`^\d{1,5}([/?].*)?$`).MatchString
	isPunctuation = regexp.MustCompile(`^(-[\w-]*|[._]+|\d+\.)$`).MatchString
	isKeyword     = regexp.MustCompile(`^((redis|valkey|keydb)-cli(\.exe)?|export|and|or)$`).MatchString
	isLabel       = regexp.MustCompile(`^([\w-]*:|[A-Z_]+_(URLS?|URIS?|NODES|HOSTS?|ADDRS?))$`).MatchString
	startsComment = regexp.MustCompile("^(#|//$|/\\*|```)").MatchString
	isWord        = regexp.MustCompile(`^[\pL\d_-]+$`).MatchString

	// hasSeveralNodes matches a list that would otherwise be read as one node with
	// a long password, parameter or socket path.
	hasSeveralNodes = regexp.MustCompile(`(?i)://.*(rediss?|valkeys?|\+cluster|sentinel|unix|tcp)://` +
		`|@[^@]+:\d{4,5}(/\d+)?[,;| ][^?]*@|\.sock[;| ]+/|[?&](master(_name)?|sentinelMasterId)=[^&]*[,;][^&]*(:\d|\?)` +
		`|^(\w+://)?[^@?/]+;[^@]*$`).MatchString
)

// splitNodes splits a string, such as an environment variable, that holds JSON
// or a sequence of nodes, with optional quotes and brackets. Among URIs, a bare
// comma separates nodes only before a scheme or a slash; other commas separate
// the hosts of one URI.
//
// Apart from one trailing comma, empty entries are kept and rejected later.
// Dropping one would silently change the quorum.
func splitNodes(text string) (any, error) {
	text = trimList(text)
	isArray := strings.HasPrefix(text, "[") && json.Valid([]byte(text))
	if isArray || hasJSONSyntax(text) {
		return DecodeJSON([]byte(text), "nodes")
	}
	text, err := cutBrackets(text)
	switch {
	case err != nil:
		return nil, err
	case text == "":
		return []any{}, nil
	case isQuotedList(text):
		return normalize(quotedItem.FindAllString(text, maxNodes+1)), nil
	}
	if cause := explainConnectionString(text); cause != "" { // its commas do not separate nodes
		return nil, errorf("nodes", "%s", cause)
	}
	if err := checkWords(text); err != nil {
		return nil, err
	}
	if !endsInPassword(text) {
		text = strings.TrimSpace(strings.TrimSuffix(text, ","))
	}
	text = spaceSeparator.ReplaceAllString(text, "\n")
	if !strings.Contains(text, ":/") {
		text = strings.ReplaceAll(text, ",", "\n")
	}
	text = commaSeparator.ReplaceAllString(text, "\n$1")
	entries := splitAddresses(joinHostLists(joinSeeds(strings.Split(text, "\n"))))
	if len(entries) > maxNodes {
		return nil, errorf("nodes", msgTooMany, maxNodes)
	}
	for i, entry := range entries {
		if len(entries) > 1 && mayBePassword(entries, i) {
			return nil, errorf(AtIndex("nodes", i), "%s", msgSplitPassword)
		}
		if err := checkPunctuation(entry, AtIndex("nodes", i)); err != nil {
			return nil, err
		}
		if trimTrailingComma(entry) != entry { // a second comma, which ParseNode would accept
			return nil, errorf(AtIndex("nodes", i), msgEmptyAddress)
		}
	}
	return normalize(entries), nil
}

// mayBePassword reports whether entry i of a list may have been cut from a password. As an address, it would appear
// in errors and logs. The path of a socket can contain @.
func mayBePassword(entries []string, i int) bool {
	entry := entries[i]
	hasScheme := strings.Contains(entry, "://") || strings.HasPrefix(entry, "unix:/") || hasMistypedTLSScheme(entry)
	if entry == "" || hasScheme {
		return false
	}
	isSocket := strings.HasPrefix(entry, "/") && (hasSocketSuffix(entry) || !isURITail(entry))
	return strings.Contains(entry, "@") && !isSocket || i > 0 && endsInPassword(entries[i-1])
}

// trimTrailingComma removes one final comma, unless it may belong to a password.
func trimTrailingComma(text string) string {
	trimmed, found := strings.CutSuffix(text, ",")
	if !found || endsInPassword(text) {
		return text
	}
	return trimValue(trimmed)
}

// checkWords rejects white space that separates something other than nodes.
func checkWords(text string) error {
	var rows, labeledRows int
	for row := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(",\r\n", r) }) {
		words := strings.Fields(row)
		if slices.ContainsFunc(words, startsComment) {
			return errorf("nodes", "comments and code fences are not allowed; list only the addresses")
		}
		if slices.Contains(words, "--tls") {
			return errorf("nodes", msgNotAddress+", with rediss:// in place of --tls")
		}
		for i := 1; i < len(words); i++ {
			if cause := explainSpace(words[i-1], words[i]); cause != "" {
				return errorf("nodes", "%s", cause)
			}
		}
		if len(words) > 0 {
			rows++
		}
		if len(words) == 2 && isWord(words[0]) != isWord(words[1]) {
			labeledRows++
		}
	}
	if rows > 1 && labeledRows == rows {
		return errorf("nodes", "each address has a name beside it; remove the names, or separate all nodes with commas")
	}
	if heading, _, ok := strings.Cut(text, "\n"); ok && isLabel(strings.TrimSpace(heading)) {
		return errorf("nodes", msgNotAddress)
	}
	return nil
}

// explainSpace returns the reason why two adjacent words are not two nodes, or "".
func explainSpace(left, right string) string {
	portFollows := isBarePort(right) || !strings.ContainsAny(left, ":/") && isBarePort(strings.TrimPrefix(right, ":"))
	pathContinues := strings.Contains(left, "/") && strings.HasSuffix(right, ".sock") && !strings.Contains(right, "/")
	switch {
	case isKeyword(left), isPunctuation(left):
		return msgNotAddress
	case portFollows, right == ":":
		return msgBarePort
	case isLabel(left):
		return msgNotAddress
	case pathContinues, strings.HasPrefix(right, "?"), strings.HasPrefix(right, "@"), strings.HasSuffix(left, "@"):
		return "white space inside an address; remove it, or write it as %20 in a URI"
	}
	return ""
}

// splitAddresses splits the plain addresses in a list that also has URIs: "a:1,b:2,redis://c".
func splitAddresses(entries []string) (nodes []string) {
	for _, entry := range entries {
		if strings.ContainsAny(entry, "?@") || strings.Contains(entry, ":/") || strings.HasPrefix(entry, "/") {
			nodes = append(nodes, entry)
		} else {
			nodes = append(nodes, strings.Split(entry, ",")...)
		}
	}
	return nodes
}

// joinSeeds rejoins URIs whose scheme allows several hosts: "redis+cluster://a, b".
func joinSeeds(entries []string) (nodes []string) {
	for len(entries) > 0 {
		end := 1
		if startsHostList(entries[0]) {
			for end < len(entries) && continuesURI(entries[end-1], entries[end]) && !strings.HasPrefix(entries[end], "/") {
				end++
			}
		}
		nodes = append(nodes, strings.Join(entries[:end], ","))
		entries = entries[end:]
	}
	return nodes
}

// joinHostLists rejoins URIs whose query allows several hosts: "redis://a, b?master=m".
func joinHostLists(entries []string) (nodes []string) {
	for end := len(entries); end > 0; {
		start := end - 1
		if endsHostList(entries[start]) {
			for start > 0 && continuesURI(entries[start-1], entries[start]) {
				start--
			}
		}
		nodes = append(nodes, strings.Join(entries[start:end], ","))
		end = start
	}
	slices.Reverse(nodes)
	return nodes
}

// continuesURI reports whether next can continue the host list of previous.
func continuesURI(previous, next string) bool {
	afterUserinfo := previous[strings.LastIndexByte(previous, '@')+1:]
	complete := strings.Contains(afterUserinfo, "?") || strings.HasPrefix(previous, "/")
	return !complete && !strings.Contains(next, ":/")
}
