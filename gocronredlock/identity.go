package gocronredlock

import (
	"context"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
)

// An identity tells a job from the others of its scheduler. It is zero if the job is anonymous.
//
// A gocron.Elector is given only the job's context. A gocron.Locker is given the name, but any job can
// replace or disable it, and would then run on every instance. The context therefore carries gocron's
// own record of the job, which is only ever read. A job is anonymous if it has a context of its own, or
// if a version of gocron lacks the expected fields. Either way it runs only on the leader.
type identity struct {
	id   [16]byte
	name string
}

type tagKey struct{}

// A tag is the value that identifies a job's context.
type tag struct {
	record reflect.Value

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
	return perJob(func(job any) gocron.JobOption {
		record := reflect.Indirect(reflect.ValueOf(job))
		if !hasIdentity(record) || !record.FieldByName("parentCtx").IsZero() {
			return gocron.WithEventListeners() // changes nothing
		}
		return gocron.WithContext(context.WithValue(context.Background(), tagKey{}, &tag{record: record}))
	})
}

// perJob returns an option that is chosen for each job. It is generic because gocron does not export
// the parameter type.
func perJob[O ~func(J, time.Time) error, J any](choose func(job any) O) O {
	return func(job J, now time.Time) error { return choose(job)(job, now) }
}

func hasIdentity(record reflect.Value) bool {
	if record.Kind() != reflect.Struct {
		return false
	}
	id := record.FieldByName("id")
	return id.IsValid() && id.Type().ConvertibleTo(reflect.TypeFor[[16]byte]()) && id.Kind() == reflect.Array &&
		record.FieldByName("name").Kind() == reflect.String && record.FieldByName("parentCtx").IsValid()
}

// identify returns the identity of the job with the given context. gocron completes the record before
// it schedules the job, and then works on copies.
func identify(ctx context.Context) (job identity) {
	t, ok := ctx.Value(tagKey{}).(*tag)
	if !ok || !t.claim(ctx) {
		return identity{}
	}
	job.name = t.record.FieldByName("name").String()
	copy(job.id[:], t.record.FieldByName("id").Bytes())
	return job
}

func (job identity) anonymous() bool { return job.name == "" }

func (job identity) String() string {
	if job.anonymous() {
		return "a job with a context of its own"
	}
	return fmt.Sprintf("job %q", job.name)
}
