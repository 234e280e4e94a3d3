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

	// A connection that has been silent for pingAfter ticks gets a ping. After deadAfter ticks it is replaced.
	subscriberTick       = time.Second
	pingAfter, deadAfter = 2, 4
)

// A Subscriber receives Pub/Sub messages on a connection of its own, which it opens for the
// first channel. Messages that are published while it is disconnected are lost.
//
// A transport's first connection closes with its last channel, because a manager may exist for one
// request. Those that it needs after that are kept for subscriberIdleTime.
type Subscriber struct {
	Sharded bool // use SSUBSCRIBE; it must be set before the first call

	ctx     context.Context // the subscriber stops when it is done
	client  func(context.Context) (redis.UniversalClient, error)
	wasIdle *atomic.Bool  // a connection of the transport has closed with its last channel
	wake    chan struct{} // capacity 1; signals changes
	tasks   sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	running  bool
	channels map[string]Notify
	changes  map[string]Notify // not yet sent to the server; a nil value unsubscribes
}

// NewSubscriber returns a Subscriber that calls client for each connection. The subscribers of a
// transport share wasIdle.
func NewSubscriber(
	ctx context.Context, wasIdle *atomic.Bool, client func(context.Context) (redis.UniversalClient, error),
) *Subscriber {
	return &Subscriber{
		ctx:      ctx,
		client:   client,
		wasIdle:  wasIdle,
		wake:     make(chan struct{}, 1),
		channels: make(map[string]Notify),
		changes:  make(map[string]Notify),
	}
}

// Subscribe adds channels.
func (s *Subscriber) Subscribe(channels map[string]Notify) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(s.channels, channels)
	maps.Copy(s.changes, channels)
	TrySend(s.wake)
	if !s.running && s.ctx.Err() == nil {
		s.running = true
		s.tasks.Go(s.run)
	}
}

// Unsubscribe removes channels.
func (s *Subscriber) Unsubscribe(channels []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, channel := range channels {
		delete(s.channels, channel)
		s.changes[channel] = nil
	}
	TrySend(s.wake)
}

// resubscribe repeats the subscription to a channel that is still wanted.
func (s *Subscriber) resubscribe(channel string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if notify := s.channels[channel]; notify != nil {
		s.changes[channel] = notify
		TrySend(s.wake)
	}
}

// IsRunning reports whether the subscriber has a connection or needs one.
func (s *Subscriber) IsRunning() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running
}

// Wait waits for the subscriber's goroutines. Its context must be done.
func (s *Subscriber) Wait() {
	s.mu.Lock()
	clear(s.channels)
	s.mu.Unlock()
	s.tasks.Wait()
}

// run keeps a connection for as long as there are channels.
func (s *Subscriber) run() {
	for s.restart() {
		if idle := s.serve(); idle {
			s.wasIdle.Store(true)
		} else {
			Sleep(s.ctx, probeDelay(), nil)
		}
	}
}

// restart marks all channels as changed, and reports whether a connection is needed.
func (s *Subscriber) restart() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = maps.Clone(s.channels)
	s.running = len(s.channels) > 0 && s.ctx.Err() == nil
	return s.running
}

// serve uses one connection until it fails or is idle. Errors are dropped: the transport reports
// a server's health, and users of notifications also poll.
func (s *Subscriber) serve() (idle bool) {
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
	var silence atomic.Int32 // ticks since the last message
	receiver.Go(func() {
		defer cancel()
		s.receive(ctx, pubsub, noTimeout(client), &silence)
	})
	ticker := time.NewTicker(subscriberTick)
	defer ticker.Stop()
	for lastChange := time.Now(); err == nil && (channels > 0 || keepIdle); {
		select {
		case <-s.wake:
			channels, err = s.sendChanges(ctx, pubsub)
			lastChange = time.Now()
		case <-ctx.Done():
			return false
		case <-ticker.C:
			idle = channels == 0 && time.Since(lastChange) > subscriberIdleTime-subscriberTick
			ticks := silence.Add(1)
			if idle || ticks == deadAfter {
				return idle
			}
			if ticks == pingAfter {
				err = pubsub.Ping(ctx)
			}
		}
	}
	return err == nil
}

// sendChanges updates the server's subscriptions and returns their number.
func (s *Subscriber) sendChanges(ctx context.Context, pubsub *redis.PubSub) (channels int, err error) {
	s.mu.Lock()
	changes := s.changes
	s.changes = make(map[string]Notify)
	channels = len(s.channels)
	s.mu.Unlock()
	subscribe, unsubscribe := pubsub.Subscribe, pubsub.Unsubscribe
	if s.Sharded {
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
func (s *Subscriber) group(changes map[string]Notify) map[changeGroup][]string {
	groups := make(map[changeGroup][]string)
	for channel, notify := range changes {
		group := changeGroup{subscribe: notify != nil, stem: channel}
		if !s.Sharded {
			group.stem = strings.TrimRight(channel, "0123456789")
		}
		groups[group] = append(groups[group], channel)
	}
	return groups
}

// receive dispatches messages until the connection fails.
func (s *Subscriber) receive(ctx context.Context, pubsub *redis.PubSub, timeout time.Duration, silence *atomic.Int32) {
	for {
		message, err := receiveWithin(ctx, pubsub, timeout)
		silence.Store(0)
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

// noTimeout returns the timeout that lets a read on a connection of client wait forever.
func noTimeout(client redis.UniversalClient) time.Duration {
	if SetsNoDeadlines(client) {
		return -1
	}
	return 0
}

// SetsNoDeadlines reports whether a timeout of client is -2, as for connections that do not support
// deadlines. go-redis stores that as -1.
func SetsNoDeadlines(client redis.UniversalClient) bool {
	single, ok := client.(interface{ Options() *redis.Options })
	return ok && min(single.Options().ReadTimeout, single.Options().WriteTimeout) < 0
}

// receiveWithin returns the next message.
func receiveWithin(ctx context.Context, pubsub *redis.PubSub, timeout time.Duration) (message any, err error) {
	defer func() {
		if recover() != nil { // go-redis panics on an array that does not start with a string
			err = ErrProtocol
		}
	}()
	return pubsub.ReceiveTimeout(ctx, timeout)
}

func (s *Subscriber) notify(channel, message string, published bool) {
	s.mu.Lock()
	notify := s.channels[channel]
	s.mu.Unlock()
	if notify != nil {
		notify(message, published)
	}
}
