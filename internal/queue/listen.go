package queue

import "slices"

// Holders that did not come through the queue wake nobody in it. But every release is
// announced on the key's own channel, to which the first waiter can subscribe.

// A channel identifies the release channel of a key.
type channel struct{ hookPrefix, key string }

// Listen makes the release of any of the keys wake the entry while it is first. So does the start of the
// subscription, before which a release may have been missed. It does nothing if the entry listens already.
func (e *Entry) Listen(keys func() []string) {
	c := e.queue.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.listensTo != nil || e.renewals == 0 {
		return
	}
	hookPrefix, all := e.hookPrefix, keys()
	for _, key := range all {
		ch := channel{hookPrefix, key}
		e.listensTo = append(e.listensTo, ch)
		c.listeners[ch] = append(c.listeners[ch], e)
	}
	for _, n := range c.nodes {
		n.Watch(hookPrefix, all, func(key string, released bool) { c.announce(channel{hookPrefix, key}, released) })
	}
}

func (c *Client) announce(ch channel, released bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.listeners[ch] {
		if released && e.status.First {
			e.status.ReleasedKey = ch.key
		}
		e.notifyLocked()
	}
}

// Unlisten ends the subscription. Leaving the queue does that too.
func (e *Entry) Unlisten() {
	e.queue.client.mu.Lock()
	defer e.queue.client.mu.Unlock()
	e.unlistenLocked()
}

func (e *Entry) unlistenLocked() {
	if e.listensTo == nil {
		return
	}
	c := e.queue.client
	var unwanted []string
	for _, ch := range e.listensTo {
		c.listeners[ch] = slices.DeleteFunc(c.listeners[ch], func(other *Entry) bool { return other == e })
		if len(c.listeners[ch]) == 0 {
			delete(c.listeners, ch)
			unwanted = append(unwanted, ch.key)
		}
	}
	for _, n := range c.nodes {
		n.Unwatch(e.listensTo[0].hookPrefix, unwanted)
	}
	e.listensTo = nil
}

// Listening reports whether any entry of the handle listens for releases.
func (q *Queue) Listening() bool {
	q.client.mu.Lock()
	defer q.client.mu.Unlock()
	for _, e := range q.entries {
		if e.listensTo != nil {
			return true
		}
	}
	return false
}
