package goredis

import (
	"context"
	"iter"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/link"
)

// shardSubscriptions keeps each channel of a transport subscribed on the master that serves it.
type shardSubscriptions struct {
	transport *Transport
	wasIdle   atomic.Bool // see link.Subscriber

	mu          sync.Mutex // guards the fields below
	session     *session   // nil before the first one
	channels    map[string]*subscription
	subscribers map[subscriberID]*link.Subscriber
}

type subscription struct {
	notify link.Notify
	on     *link.Subscriber // nil until there is a session
}

// subscriberID identifies a Pub/Sub connection. It ends with its session, and so follows a failover.
type subscriberID struct {
	session *session
	client  *redis.Client // a master of a cluster, or nil
	route   *route        // set with channel
	channel string        // set if the cluster's masters are hidden, so that each channel needs its own
}

func newShardSubscriptions(t *Transport) *shardSubscriptions {
	return &shardSubscriptions{
		transport:   t,
		channels:    make(map[string]*subscription),
		subscribers: make(map[subscriberID]*link.Subscriber),
	}
}

func (s *shardSubscriptions) subscribe(channels map[string]link.Notify) {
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

// follow moves the subscriptions whose session or master has changed, and reports whether there are any.
func (s *shardSubscriptions) follow(session *session) (subscribed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.session = session
	s.placeLocked(maps.Keys(s.channels))
	for id, subscriber := range s.subscribers {
		if !subscriber.IsRunning() {
			delete(s.subscribers, id)
		}
	}
	return len(s.channels) > 0
}

// placeLocked moves channels to their subscribers, with one call for each.
func (s *shardSubscriptions) placeLocked(channels iter.Seq[string]) {
	moves := make(map[*link.Subscriber][]string)
	for channel := range channels {
		if target := s.subscriberLocked(channel); target != s.channels[channel].on {
			moves[target] = append(moves[target], channel)
		}
	}
	for target, moved := range moves {
		s.withdrawLocked(moved)
		added := make(map[string]link.Notify, len(moved))
		for _, channel := range moved {
			s.channels[channel].on = target
			added[channel] = s.channels[channel].notify
		}
		target.Subscribe(added)
	}
}

// withdrawLocked removes channels from their subscribers, with one call for each.
func (s *shardSubscriptions) withdrawLocked(channels []string) {
	bySubscriber := make(map[*link.Subscriber][]string)
	for _, channel := range channels {
		if sub := s.channels[channel]; sub != nil && sub.on != nil {
			bySubscriber[sub.on] = append(bySubscriber[sub.on], channel)
		}
	}
	for subscriber, names := range bySubscriber {
		subscriber.Unsubscribe(names)
	}
}

func (s *shardSubscriptions) subscriberLocked(channel string) *link.Subscriber {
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
		created := link.NewSubscriber(s.session.ctx, &s.wasIdle, func(context.Context) (redis.UniversalClient, error) {
			return client, nil
		})
		created.Sharded = server.HasShardedPubSub()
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
		subscriber.Wait()
	}
}
