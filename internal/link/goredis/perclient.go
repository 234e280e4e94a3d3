package goredis

import (
	"runtime"
	"sync"
	"weak"
)

// A perClient holds what all transports on one client of type C share, without keeping the client alive.
type perClient[C, T any] struct {
	mu     sync.Mutex
	values map[weak.Pointer[C]]T // guarded by mu
}

// get returns the value for client, which must not refer to it.
func (c *perClient[C, T]) get(client *C, create func() T) T {
	key := weak.Make(client)
	c.mu.Lock()
	defer c.mu.Unlock()
	if value, found := c.values[key]; found {
		return value
	}
	if c.values == nil {
		c.values = make(map[weak.Pointer[C]]T)
	}
	c.values[key] = create()
	runtime.AddCleanup(client, c.forget, key)
	return c.values[key]
}

func (c *perClient[C, T]) forget(key weak.Pointer[C]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.values, key)
}
