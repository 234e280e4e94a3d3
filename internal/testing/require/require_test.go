package require_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// A recorder is a test that only notes its failure.
type recorder struct {
	testing.TB
	failed bool
}

func (*recorder) Helper() {}

func (r *recorder) Fatalf(string, ...any) {
	r.failed = true
	runtime.Goexit()
}

// fails reports whether assert stops a test.
func fails(assert func(testing.TB)) bool {
	var r recorder
	done := make(chan struct{})
	go func() {
		defer close(done)
		assert(&r)
	}()
	<-done
	return r.failed
}

// Every assertion accepts what it should, and stops the test otherwise.
func TestAssertions(t *testing.T) {
	eof := fmt.Errorf("read: %w", io.EOF)
	closed := make(chan int)
	close(closed)
	for name, c := range map[string]struct{ good, bad func(testing.TB) }{
		"NoError": {
			func(t testing.TB) { require.NoError(t, nil) },
			func(t testing.TB) { require.NoError(t, eof) },
		},
		"ErrorIs": {
			func(t testing.TB) { require.ErrorIs(t, eof, io.EOF) },
			func(t testing.TB) { require.ErrorIs(t, eof, io.EOF, fs.ErrClosed) },
		},
		"NotErrorIs": {
			func(t testing.TB) { require.NotErrorIs(t, eof, fs.ErrClosed) },
			func(t testing.TB) { require.NotErrorIs(t, eof, fs.ErrClosed, io.EOF) },
		},
		"ErrorAs": {
			func(t testing.TB) { require.ErrorAs[*fs.PathError](t, &fs.PathError{Err: eof}) },
			func(t testing.TB) { require.ErrorAs[*fs.PathError](t, eof) },
		},
		"ErrorContains": {
			func(t testing.TB) { require.ErrorContains(t, eof, "read", "EOF") },
			func(t testing.TB) { require.ErrorContains(t, eof, "read", "write") },
		},
		"ErrorContains/nil": {
			func(t testing.TB) { require.ErrorContains(t, eof) },
			func(t testing.TB) { require.ErrorContains(t, nil) },
		},
		"Equal": {
			func(t testing.TB) { require.Equal(t, "n", 1, 1) },
			func(t testing.TB) { require.Equal(t, "n", 1, 2) },
		},
		"Between": {
			func(t testing.TB) { require.Between(t, "n", 2, 2, 2) },
			func(t testing.TB) { require.Between(t, "n", 3, 1, 2) },
		},
		"Eventually": {
			func(t testing.TB) { require.Eventually(t, func() error { return nil }) },
			func(t testing.TB) { require.Eventually(t, func() error { return errors.New("not yet") }) },
		},
		"Receive": {
			func(t testing.TB) { require.Receive(t, "n", closed) },
			func(t testing.TB) { require.Receive(t, "n", make(chan int)) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if fails(c.good) {
					t.Error("the assertion fails for a good value")
				}
				if !fails(c.bad) {
					t.Error("the assertion passes for a bad value")
				}
			})
		})
	}
}
