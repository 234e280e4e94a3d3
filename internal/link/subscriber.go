package link

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	subscriberIdleTime = 30 * time.Second // for which a connection without channels is kept
	subscriberPing     = 5 * time.Second  // a connection that has not replied to a ping by the next one is dead
)

// A subscriber receives Pub/Sub messages on a connection of its own, which it opens for the
// first channel. Messages that are published while it is disconnected are lost.
//
// A transport's first connection closes with its last channel, because a manager may exist for one
// request. Those that it needs after that are kept for subscriberIdleTime.
type subscriber struct {
	ctx     context.Context // the subscriber stops when it is done
	client  func(context.Context) (redis.UniversalClient, error)
	sharded bool          // use SSUBSCRIBE
	wasIdle *atomic.Bool  // a connection of the transport has closed with its last channel
	wake    chan struct{} // capacity 1; signals changes
	tasks   sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	running  bool
	channels map[string]Notify
	changes  map[string]Notify // not yet sent to the server; a nil value unsubscribes
}

func newSubscriber(
	ctx context.Context, wasIdle *atomic.Bool, client func(context.Context) (redis.UniversalClient, error),
) *subscriber {
	return &subscriber{
		ctx:      ctx,
		client:   client,
		wasIdle:  wasIdle,
		wake:     make(chan struct{}, 1),
		channels: make(map[string]Notify),
		changes:  make(map[string]Notify),
	}
}

func (s *subscriber) subscribe(channels map[string]Notify) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(s.channels, channels)
	maps.Copy(s.changes, channels)
	trySend(s.wake)
	if !s.running && s.ctx.Err() == nil {
		s.running = true
		s.tasks.Go(s.run)
	}
}

func (s *subscriber) unsubscribe(channels []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, channel := range channels {
		delete(s.channels, channel)
		s.changes[channel] = nil
	}
	trySend(s.wake)
}

// resubscribe repeats the subscription to a channel that is still wanted.
func (s *subscriber) resubscribe(channel string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if notify := s.channels[channel]; notify != nil {
		s.changes[channel] = notify
		trySend(s.wake)
	}
}

func (s *subscriber) isRunning() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running
}

// wait waits for the subscriber's goroutines. Its context must be done.
func (s *subscriber) wait() {
	s.mu.Lock()
	clear(s.channels)
	s.mu.Unlock()
	s.tasks.Wait()
}

// run keeps a connection for as long as there are channels.
func (s *subscriber) run() {
	for s.restart() {
		if idle := s.serve(); idle {
			s.wasIdle.Store(true)
		} else {
			sleep(s.ctx, probeDelay(), nil)
		}
	}
}

// restart marks all channels as changed, and reports whether a connection is needed.
func (s *subscriber) restart() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = maps.Clone(s.channels)
	s.running = len(s.channels) > 0 && s.ctx.Err() == nil
	return s.running
}

// serve uses one connection until it fails or is idle. Errors are dropped: the transport reports
// a server's health, and users of notifications also poll.
func (s *subscriber) serve() (idle bool) {
	keepIdle := s.wasIdle.Load()
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	client, err := s.client(ctx)
	if err != nil {
		return false
	}
	pubsub := client.Subscribe(ctx)
	var receiver sync.WaitGroup
	defer receiver.Wait()
	defer func() { _ = pubsub.Close() }()
	defer cancel() // closes the socket of a client that was dialed for this call
	channels, err := s.sendChanges(ctx, pubsub)
	var silent atomic.Bool
	receiver.Go(func() {
		defer cancel()
		s.receive(ctx, pubsub, &silent)
	})
	ticker := time.NewTicker(subscriberPing)
	defer ticker.Stop()
	for lastChange := time.Now(); err == nil && (channels > 0 || keepIdle); {
		select {
		case <-s.wake:
			channels, err = s.sendChanges(ctx, pubsub)
			lastChange = time.Now()
		case <-ctx.Done():
			return false
		case <-ticker.C:
			idle = channels == 0 && time.Since(lastChange) > subscriberIdleTime-subscriberPing
			if idle || silent.Load() {
				return idle
			}
			silent.Store(true)
			err = pubsub.Ping(ctx)
		}
	}
	return err == nil
}

// sendChanges updates the server's subscriptions and returns their number.
func (s *subscriber) sendChanges(ctx context.Context, pubsub *redis.PubSub) (channels int, err error) {
	s.mu.Lock()
	changes := s.changes
	s.changes = make(map[string]Notify)
	channels = len(s.channels)
	s.mu.Unlock()
	subscribe, unsubscribe := pubsub.Subscribe, pubsub.Unsubscribe
	if s.sharded {
		subscribe, unsubscribe = pubsub.SSubscribe, pubsub.SUnsubscribe
	}
	for group, names := range s.group(changes) {
		if group.subscribe {
			err = subscribe(ctx, names...)
		} else {
			err = unsubscribe(ctx, names...)
		}
		if err != nil {
			return 0, err
		}
	}
	return channels, nil
}

// A changeGroup identifies the changes that share a command.
type changeGroup struct {
	subscribe bool
	stem      string
}

// group combines the channels that differ only in a final number. Others get their own command,
// because an ACL may allow one and deny another, and sharded channels may be in different slots.
func (s *subscriber) group(changes map[string]Notify) map[changeGroup][]string {
	groups := make(map[changeGroup][]string)
	for channel, notify := range changes {
		group := changeGroup{subscribe: notify != nil, stem: channel}
		if !s.sharded {
			group.stem = strings.TrimRight(channel, "0123456789")
		}
		groups[group] = append(groups[group], channel)
	}
	return groups
}

// receive dispatches messages until the connection fails.
func (s *subscriber) receive(ctx context.Context, pubsub *redis.PubSub, silent *atomic.Bool) {
	for {
		message, err := receiveWithin(ctx, pubsub, 0)
		silent.Store(false)
		switch message := message.(type) {
		case *redis.Message:
			s.notify(message.Channel, message.Payload, true)
		case *redis.Subscription:
			switch message.Kind {
			case "sunsubscribe": // also sent when the channel's slot moves
				s.resubscribe(message.Channel)
			case "subscribe", "ssubscribe":
				s.notify(message.Channel, "", false)
			}
		case *redis.Pong:
		default:
			if _, denied := errors.AsType[redis.Error](err); !denied || HasCode(Sanitize(err), "MOVED", "CLUSTERDOWN") {
				return
			}
		}
	}
}

// receiveWithin returns the next message. A timeout of 0 means none.
func receiveWithin(ctx context.Context, pubsub *redis.PubSub, timeout time.Duration) (message any, err error) {
	defer func() {
		if recover() != nil { // go-redis panics on an array that does not start with a string
			err = ErrProtocol
		}
	}()
	return pubsub.ReceiveTimeout(ctx, timeout)
}

func (s *subscriber) notify(channel, message string, published bool) {
	s.mu.Lock()
	notify := s.channels[channel]
	s.mu.Unlock()
	if notify != nil {
		notify(message, published)
	}
}
