package gocronredlock

import (
	"context"
	"fmt"
	"sync"

	"github.com/go-co-op/gocron/v2"
)

// An identity tells a job from the others of its scheduler. An Elector finds it in the job's context, so a
// job with a context of its own is anonymous: its identity is zero. It too runs only on the leader.
type identity struct {
	id   [16]byte
	name string
}

type tagKey struct{}

// A tag is the value that identifies a job's context.
type tag struct {
	identity func() identity

	mu  sync.Mutex      // guards ctx
	ctx context.Context // the job's; gocron replaces it when the scheduler stops
}

// claim reports whether ctx is that of the tag's job, and not of a job that a run of it has created
// with a derived context.
func (t *tag) claim(ctx context.Context) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx == nil || t.ctx.Err() != nil {
		t.ctx = ctx
	}
	return t.ctx == ctx
}

// withIdentity returns the option that lets identify recognize the context of a job.
func withIdentity() gocron.JobOption {
	return perJob(func(record any) gocron.JobOption {
		read := readRecord(record)
		if read == nil {
			return gocron.WithEventListeners() // changes nothing
		}
		return gocron.WithContext(context.WithValue(context.Background(), tagKey{}, &tag{identity: read}))
	})
}

// identify returns the identity of the job with the given context.
func identify(ctx context.Context) identity {
	if t, ok := ctx.Value(tagKey{}).(*tag); ok && t.claim(ctx) {
		return t.identity()
	}
	return identity{}
}

func (job identity) anonymous() bool { return job.name == "" }

func (job identity) String() string {
	if job.anonymous() {
		return "a job with a context of its own"
	}
	return fmt.Sprintf("job %q", job.name)
}
