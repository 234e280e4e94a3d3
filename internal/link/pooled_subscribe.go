package link

import (
	"context"
	"iter"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// shardSubscriptions keeps each channel of a pooled transport subscribed on the master that serves it.
type shardSubscriptions struct {
	transport *pooled
	wasIdle   atomic.Bool // see subscriber

	mu          sync.Mutex     // guards the fields below
	session     *pooledSession // nil before the first one
	channels    map[string]*subscription
	subscribers map[subscriberID]*subscriber
}

type subscription struct {
	notify Notify
	on     *subscriber // nil until there is a session
}

// subscriberID identifies a Pub/Sub connection. It ends with its session, and so follows a failover.
type subscriberID struct {
	session *pooledSession
	client  *redis.Client // a master of a cluster, or nil
	route   *route        // set with channel
	channel string        // set if the cluster's masters are hidden, so that each channel needs its own
}

func newShardSubscriptions(p *pooled) *shardSubscriptions {
	return &shardSubscriptions{
		transport:   p,
		channels:    make(map[string]*subscription),
		subscribers: make(map[subscriberID]*subscriber),
	}
}

func (s *shardSubscriptions) subscribe(channels map[string]Notify) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for channel, notify := range channels {
		s.channels[channel] = &subscription{notify: notify}
	}
	if s.session != nil {
		s.placeLocked(maps.Keys(channels))
	}
}

func (s *shardSubscriptions) unsubscribe(channels []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.withdrawLocked(channels)
	for _, channel := range channels {
		delete(s.channels, channel)
	}
}

// follow moves the subscriptions whose session or master has changed.
func (s *shardSubscriptions) follow(session *pooledSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.session = session
	s.placeLocked(maps.Keys(s.channels))
	for id, subscriber := range s.subscribers {
		if !subscriber.isRunning() {
			delete(s.subscribers, id)
		}
	}
}

// placeLocked moves channels to their subscribers, with one call for each.
func (s *shardSubscriptions) placeLocked(channels iter.Seq[string]) {
	moves := make(map[*subscriber][]string)
	for channel := range channels {
		if target := s.subscriberLocked(channel); target != s.channels[channel].on {
			moves[target] = append(moves[target], channel)
		}
	}
	for target, moved := range moves {
		s.withdrawLocked(moved)
		added := make(map[string]Notify, len(moved))
		for _, channel := range moved {
			s.channels[channel].on = target
			added[channel] = s.channels[channel].notify
		}
		target.subscribe(added)
	}
}

// withdrawLocked removes channels from their subscribers, with one call for each.
func (s *shardSubscriptions) withdrawLocked(channels []string) {
	bySubscriber := make(map[*subscriber][]string)
	for _, channel := range channels {
		if sub := s.channels[channel]; sub != nil && sub.on != nil {
			bySubscriber[sub.on] = append(bySubscriber[sub.on], channel)
		}
	}
	for subscriber, names := range bySubscriber {
		subscriber.unsubscribe(names)
	}
}

func (s *shardSubscriptions) subscriberLocked(channel string) *subscriber {
	server := &s.session.server
	id := subscriberID{session: s.session}
	r := s.transport.route.Load()
	client := r.client
	if master := r.masterFor(s.transport.ctx, channel); master != nil { // a replica's subscribers are not counted
		id.client = master
		client = master
	} else if server.IsCluster() {
		id.route = r
		id.channel = channel
	}
	if s.subscribers[id] == nil {
		created := newSubscriber(s.session.ctx, &s.wasIdle, func(context.Context) (redis.UniversalClient, error) {
			return client, nil
		})
		created.sharded = server.HasShardedPubSub()
		s.subscribers[id] = created
	}
	return s.subscribers[id]
}

// wait waits for the subscribers' goroutines after the last session has ended.
func (s *shardSubscriptions) wait() {
	s.mu.Lock()
	subscribers := s.subscribers
	s.subscribers = nil
	s.session = nil
	s.mu.Unlock()
	for _, subscriber := range subscribers {
		subscriber.wait()
	}
}
