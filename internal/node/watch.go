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
	hookPrefix string // with releasesOf
	channel    string // otherwise
}

func (t topic) name(l layout) string {
	if t.releasesOf != "" {
		return l.channel(t.hookPrefix, t.releasesOf)
	}
	return t.channel
}

// watches holds a node's subscriptions.
type watches struct {
	mu     sync.Mutex // guards the fields below; it is taken before the node's mutex
	layout layout
	all    map[topic]link.Notify
}

// Watch calls notify for each release of one of the keys, until Unwatch. It also calls it, with released
// false, when the subscription is established, because earlier releases were missed. notify must not block.
func (n *Node) Watch(hookPrefix string, keys []string, notify func(key string, released bool)) {
	topics := make(map[topic]link.Notify, len(keys))
	for _, key := range keys {
		topics[topic{releasesOf: key, hookPrefix: hookPrefix}] = func(_ string, published bool) { notify(key, published) }
	}
	n.subscribe(topics)
}

// Unwatch ends the notifications for keys.
func (n *Node) Unwatch(hookPrefix string, keys []string) {
	topics := make([]topic, len(keys))
	for i, key := range keys {
		topics[i] = topic{releasesOf: key, hookPrefix: hookPrefix}
	}
	n.unsubscribe(topics)
}

// OpenMailbox calls deliver with the messages of q to the waiters of m, until CloseMailbox. It calls
// opened whenever the subscription is established. They must not block.
func (n *Node) OpenMailbox(q Queue, m Mailbox, opened func(), deliver func(Message)) {
	n.subscribe(map[topic]link.Notify{mailboxTopic(q, m): func(text string, published bool) {
		if !published {
			opened()
		} else if message, known := parseMessage(text); known {
			deliver(message)
		}
	}})
}

// CloseMailbox ends the messages. From then on, the server takes the waiters of m for dead.
func (n *Node) CloseMailbox(q Queue, m Mailbox) { n.unsubscribe([]topic{mailboxTopic(q, m)}) }

func mailboxTopic(q Queue, m Mailbox) topic { return topic{channel: q.channelPrefix() + string(m)} }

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
