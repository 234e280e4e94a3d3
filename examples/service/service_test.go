package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/redlocktest"
)

// A slowLedger calls beforePay before each payment, which fails with its error.
type slowLedger struct {
	*memoryLedger
	beforePay func(context.Context) error
}

func (l slowLedger) Pay(ctx context.Context, invoice int) error {
	if err := l.beforePay(ctx); err != nil {
		return err
	}
	return l.memoryLedger.Pay(ctx, invoice)
}

// sleep returns a function that takes d, unless its context is canceled.
func sleep(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// newInstance returns an instance with its own manager, like a separate process.
func newInstance(t *testing.T, q *redlocktest.Quorum, l ledger) *service {
	t.Helper()
	logger := slog.New(slog.NewTextHandler(t.Output(), nil))
	m, err := newManager(t.Context(), q.Nodes(), logger)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close(context.Background()) })
	return &service{locks: m, ledger: l, cache: new(memoryCache), logger: logger}
}

// request sends a request to an instance, and returns the response.
func request(ctx context.Context, s *service, method, path string) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	s.routes().ServeHTTP(response, httptest.NewRequestWithContext(ctx, method, path, nil))
	return response
}

// Concurrent requests on several instances pay an invoice once.
func TestPay_Concurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		ledger := slowLedger{newMemoryLedger(), sleep(time.Second)}
		var requests sync.WaitGroup
		for _, path := range []string{"/invoices/42/pay", "/invoices/42/pay", "/invoices/042/pay"} {
			s := newInstance(t, q, ledger)
			requests.Go(func() {
				if got := request(t.Context(), s, "POST", path).Code; got != http.StatusOK {
					t.Errorf("status = %d, want 200", got)
				}
			})
		}
		requests.Wait()
		if got := ledger.payments[42]; got != 1 {
			t.Errorf("payments = %d, want 1", got)
		}
	})
}

// An invoice that does not exist is not paid.
func TestPay_NoInvoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ledger := newMemoryLedger()
		s := newInstance(t, redlocktest.New(t, 3), ledger)
		if got := request(t.Context(), s, "POST", "/invoices/0/pay").Code; got != 404 || len(ledger.payments) != 0 {
			t.Errorf("status %d and payments %v, want 404 and none", got, ledger.payments)
		}
	})
}

// The status says whether the payment was attempted, and whether it has succeeded under the lock.
func TestPay_Status(t *testing.T) {
	const beyondTTL = 12 * time.Second // but within maxPayment, so that only the lock can cancel the work
	stopMajority := func(q *redlocktest.Quorum) {
		q.StopNode(0)
		q.StopNode(1)
	}
	hold := func(q *redlocktest.Quorum) {
		q.Manager.TryLock(context.Background(), "lock:invoice:42")
	}
	loseKeys := func(q *redlocktest.Quorum) { q.Advance(time.Minute) }
	for name, tc := range map[string]struct {
		before, during func(*redlocktest.Quorum) // the request, and the payment
		disconnects    bool                      // the client does, during the payment
		takes          time.Duration
		workErr        error
		status, paid   int
	}{
		"one node is down":         {before: func(q *redlocktest.Quorum) { q.StopNode(0) }, status: 200, paid: 1},
		"held by another request":  {before: hold, status: 409},
		"no quorum":                {before: stopMajority, status: 503},
		"the client disconnects":   {disconnects: true, takes: time.Second, status: 200, paid: 1},
		"the work hangs":           {takes: time.Hour, status: 500},
		"the work fails":           {workErr: errors.New("declined"), status: 500},
		"the work has ErrTaken":    {workErr: redlock.ErrTaken, status: 500},
		"the work has ErrNoQuorum": {workErr: redlock.ErrNoQuorum, status: 500},
		"the release fails":        {during: stopMajority, status: 200, paid: 1},
		"the lock expires":         {during: stopMajority, takes: beyondTTL, status: 500},
		"the lock is lost":         {during: loseKeys, takes: beyondTTL, status: 500},
		"the loss is noticed late": {during: loseKeys, status: 500, paid: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := redlocktest.New(t, 3)
				ctx, disconnect := context.WithCancel(t.Context())
				defer disconnect()
				ledger := slowLedger{newMemoryLedger(), func(ctx context.Context) error {
					if tc.disconnects {
						disconnect()
					}
					if tc.during != nil {
						synctest.Wait() // until every node has the lock
						tc.during(q)
					}
					return errors.Join(sleep(tc.takes)(ctx), tc.workErr)
				}}
				s := newInstance(t, q, ledger)
				if tc.before != nil {
					tc.before(q)
				}
				status := request(ctx, s, "POST", "/invoices/42/pay").Code
				if status != tc.status || ledger.payments[42] != tc.paid {
					t.Errorf("status %d and %d payments, want %d and %d", status, ledger.payments[42], tc.status, tc.paid)
				}
			})
		})
	}
}

// A reader shares the invoice with other readers, and is not held up by other invoices.
func TestShow_Status(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		s := &service{locks: q.Manager, ledger: newMemoryLedger(), logger: slog.Default()}
		_, readErr := q.Manager.TryLock(t.Context(), "invoice:1", redlock.WithShared(), redlock.WithAutoRenew())
		_, writeErr := q.Manager.TryLock(t.Context(), "invoice:2", redlock.WithAutoRenew())
		if err := errors.Join(readErr, writeErr); err != nil {
			t.Fatal(err)
		}
		for id, want := range map[string]int{"1": 200, "2": 409, "3": 200, "0": 404, "one": 400} {
			if got := request(t.Context(), s, "GET", "/invoices/"+id).Code; got != want {
				t.Errorf("invoice %s: status = %d, want %d", id, got, want)
			}
		}
	})
}

// A request that is canceled before it has the lock is not reported as failed work.
func TestShow_Canceled(t *testing.T) {
	s := newInstance(t, redlocktest.New(t, 3), newMemoryLedger())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if got := request(ctx, s, "GET", "/invoices/42").Code; got != http.StatusServiceUnavailable {
		t.Errorf("status = %d, want 503", got)
	}
}

// A reader waits for a payment in progress.
func TestShow_DuringPayment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		ledger := slowLedger{newMemoryLedger(), sleep(time.Second)}
		payer, reader := newInstance(t, q, ledger), newInstance(t, q, ledger)
		var payment sync.WaitGroup
		defer payment.Wait()
		payment.Go(func() { request(t.Context(), payer, "POST", "/invoices/42/pay") })
		synctest.Wait()

		if got := request(t.Context(), reader, "GET", "/invoices/42").Body.String(); got != "paid: true\n" {
			t.Errorf("body = %q, want the state after the payment", got)
		}
	})
}

// Each invoice has its own document, unless it does not exist.
func TestDocument(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newInstance(t, redlocktest.New(t, 3), newMemoryLedger())
		for id, want := range map[string]string{"1": "200 Invoice 1\n", "2": "200 Invoice 2\n", "0": "404 Not Found\n"} {
			response := request(t.Context(), s, "GET", "/invoices/"+id+"/document")
			if got := fmt.Sprintf("%d %s", response.Code, response.Body); got != want {
				t.Errorf("invoice %s: response = %q, want %q", id, got, want)
			}
		}
	})
}

// The work is canceled when its lock is lost.
func TestWithInvoice_LockLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in fake time, so that seconds pass at once
		q := redlocktest.New(t, 3)
		s := &service{locks: q.Manager, logger: slog.Default()}

		status := s.withInvoice(t.Context(), 42, func(ctx context.Context) error {
			q.StopNode(0) // renewals fail without a majority
			q.StopNode(1)
			<-ctx.Done()
			return ctx.Err()
		})
		if status != http.StatusInternalServerError {
			t.Errorf("status = %d, want 500", status)
		}
	})
}

// A hangingLedger blocks its first SendReminders until that is canceled.
type hangingLedger struct {
	*memoryLedger
	hasHung atomic.Bool
}

func (l *hangingLedger) SendReminders(ctx context.Context) error {
	if !l.hasHung.Swap(true) {
		<-ctx.Done()
		return ctx.Err()
	}
	return l.memoryLedger.SendReminders(ctx)
}

// A run that hangs is canceled in time for the next one.
func TestSendReminders_Hang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		ledger := &hangingLedger{memoryLedger: newMemoryLedger()}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute+time.Second)
		defer cancel()
		var instances sync.WaitGroup
		for range 2 {
			s := newInstance(t, q, ledger)
			instances.Go(func() { s.sendReminders(ctx) })
		}
		instances.Wait()
		if ledger.reminders != 1 {
			t.Errorf("the reminders were sent %d times at the start of the second minute, want 1", ledger.reminders)
		}
	})
}

// However many instances run, the reminders are sent once in each minute.
func TestSendReminders_OncePerMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := redlocktest.New(t, 3)
		ledger := newMemoryLedger()
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute+30*time.Second)
		defer cancel()
		var instances sync.WaitGroup
		for range 3 {
			s := newInstance(t, q, ledger)
			instances.Go(func() { s.sendReminders(ctx) })
		}
		instances.Wait()
		if ledger.reminders != 10 {
			t.Errorf("the reminders were sent %d times in ten minutes, want 10", ledger.reminders)
		}
	})
}
