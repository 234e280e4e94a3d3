package settings

import (
	"encoding/json"
	"reflect"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"
)

// ParseNodes parses a single node, a list of nodes, a [json.RawMessage], or a
// string that lists nodes. See [ParseNode] for the forms of a node.
func ParseNodes(value any) (nodes []Node, err error) {
	if data, ok := value.(json.RawMessage); ok {
		value, err = DecodeJSON(data, "nodes")
		if err != nil {
			return nil, err
		}
	}
	if v := reflect.ValueOf(value); v.Kind() == reflect.Slice && v.Len() > maxNodes {
		return nil, errorf("nodes", msgTooMany, maxNodes)
	}
	if err := checkSize(value, "nodes"); err != nil {
		return nil, err
	}
	value = normalize(value)
	if text, ok := value.(string); ok {
		value, err = splitNodes(text)
		if err != nil {
			return nil, err
		}
	}
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	if len(list) == 0 {
		return nil, errorf("nodes", "list is empty; at least one node is required")
	}
	if len(list) > maxNodes {
		return nil, errorf("nodes", msgTooMany, maxNodes)
	}
	if isHostPortPair(list) {
		return nil, errorf("nodes[1]", "a port is not a node; put the pair inside a list: [[host, port]]")
	}
	nodes = make([]Node, len(list))
	for i, entry := range list {
		nodes[i], err = ParseNode(entry, AtIndex("nodes", i))
		if err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// isHostPortPair reports whether list is a valid [host, port] pair.
func isHostPortPair(list []any) bool {
	_, err := ParseNode(list, "")
	return err == nil
}

// ParseNode parses and validates a string, a [host, port] pair, a mapping, a
// go-redis client, or a struct convertible to Node. Errors are reported under
// field.
func ParseNode(value any, field string) (Node, error) {
	b := newNodeBuilder(field)
	// Naming redlock.Node here would be an import cycle.
	nodeType := reflect.TypeFor[Node]()
	v := reflect.Indirect(reflect.ValueOf(value))
	if v.IsValid() && v.CanConvert(nodeType) {
		b.node = v.Convert(nodeType).Interface().(Node)
		b.rejectDropped()
		return b.build()
	}
	switch value := normalize(value).(type) {
	case redis.UniversalClient:
		return ParseNode(Node{Client: value}, field)
	case string:
		node, err := parseString(value, field)
		if cause := explainTyping(value); err != nil && cause != "" {
			return Node{}, errorf(field, "%s", cause)
		}
		return node, err
	case []any:
		if len(value) != 2 {
			return Node{}, errorf(field, "a [host, port] pair must have 2 elements, got %d", len(value))
		}
		if value[1] == nil {
			return Node{}, errorf(field, "the port of a [host, port] pair must not be null")
		}
		return ParseNode(map[string]any{"host": value[0], "port": value[1]}, field)
	case map[string]any:
		b.setAll(value)
		return b.build()
	default:
		return Node{}, errorf(field, "must be a URI, a [host, port] pair or a mapping, got %s", describeType(value))
	}
}

// parseString parses a URI, whose scheme is optional, or the path of a socket.
func parseString(text, field string) (Node, error) {
	if len(text) > MaxValue {
		return Node{}, errorf(field, msgTooLong, MaxValue)
	}
	text = trimTrailingComma(trimValue(text))
	scheme, rest, hasScheme := strings.Cut(text, "://")
	socket := strings.TrimPrefix(text, "unix:") // the form that Node.Name returns
	switch {
	case text == "":
		return Node{}, errorf(field, msgEmptyAddress)
	case !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl):
		return Node{}, errorf(field, "invalid address: contains a control character or invalid UTF-8")
	case isBarePort(text):
		return Node{}, errorf(field, msgBarePort)
	case isPunctuation(text):
		return Node{}, errorf(field, msgNotAddress)
	case hasScheme && mentionsSentinel(scheme) && !isKnownScheme(scheme):
		return Node{}, errorf(field, "unsupported Sentinel scheme; "+msgSentinelForm)
	case strings.Contains(text, " - /"): // two sockets, which could pass for one
		return Node{}, errorf(field, msgIndented)
	case hasSeveralNodes(text):
		return Node{}, errorf(field, msgSeveral)
	case hasMistypedTLSScheme(text):
		return Node{}, errorf(field, `invalid address: the scheme must be followed by "://", as in rediss://`)
	case hasScheme && isKnownScheme(scheme):
		return parseURI(strings.ToLower(scheme), rest, field)
	case strings.HasPrefix(socket, "/"):
		return ParseNode(map[string]any{"socket": socket}, field)
	case !hasScheme:
		return parseURI("redis", text, field)
	case strings.Contains(scheme, "="):
		return Node{}, errorf(field, `invalid address: remove the variable name and "=" before the scheme`)
	case strings.ContainsAny(scheme, `"'[{`):
		return Node{}, errorf(field, "invalid address: quote or bracket before the scheme; check the quoting or JSON syntax")
	default:
		return Node{}, errorf(field, "unsupported URI scheme; use redis://, rediss://, valkey://, valkeys://, "+
			"redis+cluster://, rediss+cluster://, redis+sentinel://, rediss+sentinel:// or unix://")
	}
}
