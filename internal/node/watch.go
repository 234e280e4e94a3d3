package node

import (
	"maps"
	"slices"
	"sync"

	"github.com/redlock-go/redlock/internal/link"
)

// A topic identifies a channel, whose name may depend on the server.
type topic struct {
	releasesOf string // a key, or empty
	channel    string // otherwise
}

func (t topic) name(l layout) string {
	if t.releasesOf != "" {
		return l.channel(t.releasesOf)
	}
	return t.channel
}

// watches holds a node's subscriptions.
type watches struct {
	mu     sync.Mutex // guards the fields below; it is taken before the node's mutex
	layout layout
	all    map[topic]link.Notify
}

// A Notice is what arrives on a release channel.
type Notice uint8

// The notices.
const (
	Watching        Notice = iota // the subscription is established, and earlier releases were missed
	Released                      // the key has been released
	ReleasedToQueue               // likewise, with [Op.OfferFollows]
)

// offerFollows is the message for ReleasedToQueue. Earlier versions ignore the message.
const offerFollows = "offer"

// Watch calls notify with the notices for each of the keys, until Unwatch. notify must not block.
func (n *Node) Watch(keys []string, notify func(key string, notice Notice)) {
	topics := make(map[topic]link.Notify, len(keys))
	for _, key := range keys {
		topics[topic{releasesOf: key}] = func(message string, published bool) {
			switch {
			case !published:
				notify(key, Watching)
			case message == offerFollows:
				notify(key, ReleasedToQueue)
			default:
				notify(key, Released)
			}
		}
	}
	n.subscribe(topics)
}

// Unwatch ends the notifications for keys.
func (n *Node) Unwatch(keys []string) {
	topics := make([]topic, len(keys))
	for i, key := range keys {
		topics[i].releasesOf = key
	}
	n.unsubscribe(topics)
}

// Listen calls notify with the messages to the waiters that q has named, until Unlisten. notify
// must not block.
func (n *Node) Listen(q *Queue, notify func(Message)) {
	n.subscribe(map[topic]link.Notify{{channel: q.channel()}: func(text string, published bool) {
		if !published {
			notify(Message{Kind: Subscribed})
		} else if m, known := parseMessage(text); known {
			notify(m)
		}
	}})
}

// Unlisten ends the messages for q. From then on, the server takes its waiters for dead.
func (n *Node) Unlisten(q *Queue) { n.unsubscribe([]topic{{channel: q.channel()}}) }

func (n *Node) subscribe(topics map[topic]link.Notify) {
	w := &n.watches
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.Copy(w.all, topics)
	n.currentTransport().Subscribe(channels(topics, w.layout))
}

func (n *Node) unsubscribe(topics []topic) {
	w := &n.watches
	w.mu.Lock()
	defer w.mu.Unlock()
	names := make([]string, len(topics))
	for i, t := range topics {
		delete(w.all, t)
		names[i] = t.name(w.layout)
	}
	n.currentTransport().Unsubscribe(names)
}

// moveWatches renames the subscribed channels for a new layout.
func (n *Node) moveWatches(to layout) {
	w := &n.watches
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.layout != to && len(w.all) > 0 {
		n.currentTransport().Unsubscribe(slices.Collect(maps.Keys(channels(w.all, w.layout))))
		n.currentTransport().Subscribe(channels(w.all, to))
	}
	w.layout = to
}

func channels(topics map[topic]link.Notify, l layout) map[string]link.Notify {
	named := make(map[string]link.Notify, len(topics))
	for t, notify := range topics {
		named[t.name(l)] = notify
	}
	return named
}
