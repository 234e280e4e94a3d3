package settings

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A binder stores named settings in Go variables. It records the first error and
// ignores all later settings and errors, so callers check err once, at the end.
type binder struct {
	field   string         // prefix of error paths, such as nodes[2]; empty for a Config
	targets map[string]any // pointer to the variable of each key; aliases share one
	setBy   map[any]string // key that set each target, to detect duplicates
	err     error

	// afterPassword is set once a URI query has contained a password. A later
	// unknown key may be the rest of that password and must not be reported.
	afterPassword bool

	// implicitHost is set once a missing host has been replaced by localhost.
	implicitHost bool
}

// A setter is a target that parses its own value.
type setter interface{ Set(value any) error }

func newBinder(field string, targets map[string]any) *binder {
	return &binder{field: field, targets: targets, setBy: make(map[any]string)}
}

// Read stores each entry of mapping in the target with the same key. A target
// points to a string, bool, int, float64, time.Duration or []string of addresses,
// or has a method Set(any) error.
func Read(mapping any, targets map[string]any) error {
	b := newBinder("", targets)
	b.setAll(normalize(mapping))
	return b.err
}

// Written is the inverse of Read: it returns settings, which are values or
// pointers, as a mapping to encode. Zero values are omitted and durations become
// strings.
func Written(settings map[string]any) map[string]any {
	written := make(map[string]any)
	for name, setting := range settings {
		v := reflect.Indirect(reflect.ValueOf(setting))
		if d, ok := v.Interface().(time.Duration); ok && d != 0 {
			written[name] = d.String()
		} else if !v.IsZero() {
			written[name] = v.Interface()
		}
	}
	return written
}

// fail records an error for key, unless one is already recorded. An empty key
// refers to the node or Config as a whole.
func (b *binder) fail(key, format string, args ...any) {
	if b.err == nil {
		field := cmp.Or(joinField(b.field, key), "config")
		b.err = errorf(field, format, args...)
	}
}

// setAll sets the entries of a normalized mapping. It sorts the keys so that the
// first error is deterministic.
func (b *binder) setAll(value any) {
	mapping, ok := value.(map[string]any)
	if !ok {
		b.fail("", "must be a mapping, got %s", describeType(value))
		return
	}
	keys := slices.Sorted(maps.Keys(mapping))
	b.rejectHostsAsKeys(keys, mapping)
	hasPassword := slices.ContainsFunc(keys, isPasswordKey)
	for _, key := range keys {
		// YAML reads {password: a,b} as a password and a key b without a value.
		if b.err == nil && hasPassword && mapping[key] == nil && b.targets[b.canonicalKey(key)] == nil {
			b.fail("", "unknown setting without a value; if a password contains a comma, put it in quotes")
		}
		b.set(key, mapping[key])
	}
}

// rejectHostsAsKeys fails for a node that has only unknown keys with ports. YAML reads "host: 6379" as such a mapping.
func (b *binder) rejectHostsAsKeys(keys []string, mapping map[string]any) {
	isSetting := func(key string) bool {
		return b.targets[b.canonicalKey(key)] != nil || !isBarePort(fmt.Sprint(mapping[key]))
	}
	switch {
	case b.field == "" || len(keys) == 0 || slices.ContainsFunc(keys, isSetting):
	case isWellFormedKey(keys[0]):
		b.fail(keys[0], "unknown setting; "+msgHostAndPort)
	default:
		b.fail("", "invalid key; "+msgHostAndPort)
	}
}

// Rules for keys.
var (
	// Any other key may be a misplaced URI and must not appear in an error.
	isWellFormedKey = regexp.MustCompile(`^[\w-]{1,40}$`).MatchString
	// Defaulting one of these would silently select a different quorum.
	rejectsNull = regexp.MustCompile(`^(nodes|master|master_name)$`).MatchString
	rejectsZero = regexp.MustCompile(`^(port|maxsize|timeout)$`).MatchString
	allowsEmpty = regexp.MustCompile(`^(owner|key_prefix|.*username|.*password)$`).MatchString

	isPasswordKey = regexp.MustCompile(`(?i)password$`).MatchString

	stripSeparators = strings.NewReplacer("_", "", "-", "").Replace
)

// canonicalKey maps spellings such as nodeTimeout and NODE-TIMEOUT to
// node_timeout. It returns an unknown key unchanged.
func (b *binder) canonicalKey(key string) string {
	for known := range b.targets {
		if strings.EqualFold(stripSeparators(known), stripSeparators(key)) {
			return known
		}
	}
	return key
}

// set validates and stores one normalized value. A nil value restores the default.
func (b *binder) set(key string, value any) {
	if b.err != nil {
		return
	}
	key = b.canonicalKey(key)
	target := b.targets[key]
	previousKey := b.setBy[target]
	isZero := value == "0" || value == json.Number("0")
	text, _ := value.(string)
	switch {
	case target == nil && b.afterPassword:
		b.fail("password", "%s, or check for an unknown parameter after the password", msgUnescapedPassword)
	case !isWellFormedKey(key):
		b.fail("", "invalid key: a setting name has 1 to 40 letters, digits, hyphens or underscores")
	case target == nil:
		known := slices.Sorted(maps.Keys(b.targets))
		b.fail(key, "unknown setting; valid settings are %s", strings.Join(known, ", "))
	case previousKey == key:
		b.fail(key, "set more than once")
	case previousKey != "":
		b.fail(key, "already set by its alias %s", previousKey)
	case len(text) > MaxValue && key != "nodes":
		b.fail(key, msgTooLong, MaxValue)
	case value == "" && !allowsEmpty(key):
		b.fail(key, "must not be empty")
	case value == nil && rejectsNull(key):
		b.fail(key, "must not be null")
	case isZero && rejectsZero(key):
		b.fail(key, "must be positive, got 0")
	case value == nil:
		reflect.ValueOf(target).Elem().SetZero()
	default:
		b.setBy[target] = key
		b.store(key, value)
	}
}

// store converts value to the type of key's target and assigns it.
func (b *binder) store(key string, value any) {
	var err error
	switch target := b.targets[key].(type) {
	case *string:
		*target, err = toString(value)
	case *bool:
		*target, err = toBool(value)
	case *float64:
		*target, err = toFloat(value)
	case *int:
		*target, err = toInt(value)
	case *time.Duration:
		*target, err = toDuration(key, value)
	case *[]string:
		*target = b.toAddresses(key, value)
	case setter:
		b.err = target.Set(value)
	}
	if err != nil {
		b.fail(key, "%v", err)
	}
}

// toAddresses converts a list of strings and [host, port] pairs, or a single pair.
func (b *binder) toAddresses(key string, value any) []string {
	list, ok := value.([]any)
	if !ok {
		b.fail(key, "must be a list of addresses, got %s", describeType(value))
		return nil
	}
	if len(list) > maxNodes {
		b.fail(key, msgTooMany, maxNodes)
		return nil
	}
	if isHostPortPair(list) {
		list = []any{list}
	}
	addresses := make([]string, len(list))
	for i, entry := range list {
		switch entry := entry.(type) {
		case string:
			addresses[i] = entry
		case []any:
			node, err := ParseNode(entry, AtIndex(joinField(b.field, key), i))
			b.err = cmp.Or(b.err, err)
			b.implicitHost = b.implicitHost || node.ImplicitHost
			_, addresses[i], _ = node.Place()
		default:
			b.fail(AtIndex(key, i), "must be host:port or a [host, port] pair, got %s", describeType(entry))
		}
	}
	return addresses
}
