package rig

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redlock-go/redlock/internal/testing/fakeredis"
)

// MarkSuffix follows the name of a job in that of its mark for the key "key".
const MarkSuffix = ":run:key"

// DeleteQueues deletes every queue of waiters from n.
func DeleteQueues(n *fakeredis.Node) { Each(QueueKeys(n), func(key string) { n.Do("DEL", key) }) }

// QueueKeys returns the keys of n that belong to a queue of waiters.
func QueueKeys(n *fakeredis.Node) []string {
	return slices.DeleteFunc(n.Keys(), func(key string) bool { return !strings.Contains(key, ":queue:") })
}

// ReadersMarker marks the value of a key that readers hold.
const ReadersMarker = "\x1ereaders"

// ReadersKey returns the name of the set of readers of key, or "" if n has none.
func ReadersKey(n *fakeredis.Node, key string) string {
	for _, name := range n.Keys() {
		if strings.HasSuffix(name, "}:readers:"+key) {
			return name
		}
	}
	return ""
}

// ReaderTTL reports whether n has a live entry for a reader, and how long that lasts.
func ReaderTTL(n *fakeredis.Node, key, token string) (left time.Duration, present bool) {
	score := strings.Fields(n.Do("ZSCORE", ReadersKey(n, key), token))
	if len(score) < 2 {
		return 0, false
	}
	now := strings.Fields(n.Do("TIME"))
	expiry, _ := strconv.ParseInt(score[1], 10, 64)
	seconds, _ := strconv.ParseInt(now[2], 10, 64)
	micros, _ := strconv.ParseInt(now[4], 10, 64)
	left = time.UnixMilli(expiry + 1).Sub(time.Unix(seconds, 1000*micros))
	return left, left > 0
}
