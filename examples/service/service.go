package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/singleflight"

	"github.com/redlock-go/redlock/recipes"
	"github.com/redlock-go/redlock/redlock"
)

const (
	maxWait    = 2 * time.Second  // for the lock of an invoice
	maxPayment = 15 * time.Second // for that wait and the payment together
)

// A service is one instance. In production, all instances have the same nodes, ledger and cache.
type service struct {
	locks  *redlock.Manager
	ledger ledger
	cache  cache
	loads  singleflight.Group // of the cache's missing entries
	logger *slog.Logger
}

func (s *service) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /invoices/{id}/pay", forInvoice(s.pay))
	mux.HandleFunc("GET /invoices/{id}", forInvoice(s.show))
	mux.HandleFunc("GET /invoices/{id}/document", forInvoice(s.document))
	mux.Handle("GET /metrics", promhttp.Handler())
	return mux
}

// forInvoice passes the invoice's number to handle. Parsing it gives each invoice exactly one
// lock: as text, 42 and 042 would be two.
func forInvoice(handle func(w http.ResponseWriter, r *http.Request, id int)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		id, err := strconv.Atoi(r.PathValue("id"))
		if err != nil {
			http.Error(w, "the invoice must be a number", http.StatusBadRequest)
			return
		}
		handle(w, r, id)
	}
}

// pay pays an invoice unless it is paid already. The lock keeps two requests from both finding it unpaid.
func (s *service) pay(w http.ResponseWriter, r *http.Request, id int) {
	// If a client that disconnects could cancel the payment, the lock would be
	// released while the provider is still processing it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), maxPayment)
	defer cancel()
	status := s.withInvoice(ctx, id, func(ctx context.Context) error {
		paid, err := s.ledger.IsPaid(ctx, id)
		if err != nil || paid {
			return err
		}
		return s.ledger.Pay(ctx, id)
	})
	w.WriteHeader(status)
	fmt.Fprintln(w, http.StatusText(status))
}

// show reports whether an invoice is paid. It is a reader, so it waits only for a payment.
func (s *service) show(w http.ResponseWriter, r *http.Request, id int) {
	var paid bool
	status := s.withInvoice(r.Context(), id, func(ctx context.Context) (err error) {
		paid, err = s.ledger.IsPaid(ctx, id)
		return err
	}, redlock.WithShared())
	if status != http.StatusOK {
		http.Error(w, http.StatusText(status), status)
		return
	}
	fmt.Fprintln(w, "paid:", paid)
}

// document sends the document of an invoice. It is slow to render and never changes, so it is cached.
func (s *service) document(w http.ResponseWriter, r *http.Request, id int) {
	text, err := s.cached(r.Context(), fmt.Sprint("document:", id), func(ctx context.Context) (string, error) {
		return s.ledger.Render(ctx, id)
	})
	switch {
	case errors.Is(err, errNoInvoice):
		http.Error(w, http.StatusText(http.StatusNotFound), http.StatusNotFound)
	case err != nil:
		s.logger.Warn("request had an error", "invoice", id, "error", err)
		http.Error(w, http.StatusText(http.StatusInternalServerError), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(w, text)
	}
}

// withInvoice calls work under the lock of an invoice, and returns the HTTP status of the outcome.
func (s *service) withInvoice(
	ctx context.Context, id int, work func(context.Context) error, opts ...redlock.LockOption,
) int {
	var ran bool
	var workErr error
	err := s.locks.Do(ctx, fmt.Sprint("invoice:", id), func(ctx context.Context, _ *redlock.Lock) error {
		ran = true
		workErr = work(ctx) // ctx is canceled if the lock is lost
		return workErr
	}, append(opts, redlock.WithWait(maxWait))...)
	if err == nil {
		return http.StatusOK
	}

	s.logger.Warn("request had an error", "invoice", id, "ran", ran, "error", err)
	switch {
	case !ran && errors.Is(err, redlock.ErrTaken):
		return http.StatusConflict // another request still holds the invoice
	case !ran:
		return http.StatusServiceUnavailable // no quorum, or the request was canceled
	case errors.Is(err, redlock.ErrNotHeld), errors.Is(err, redlock.ErrClosed):
		return http.StatusInternalServerError // the lock ended too early, so the outcome is unknown
	case errors.Is(workErr, errNoInvoice):
		return http.StatusNotFound
	case workErr != nil:
		return http.StatusInternalServerError
	default:
		return http.StatusOK // only the release has failed, and the manager retries it
	}
}

func (s *service) remindersJob() recipes.Job {
	return recipes.Job{Manager: s.locks, Name: "reminders", Period: time.Minute}
}

// sendReminders runs until ctx is canceled. In each minute, one of the instances sends the reminders.
func (s *service) sendReminders(ctx context.Context) {
	job := s.remindersJob()
	ticker := time.NewTicker(job.Period / 4) // more often than the period, so that none is missed
	defer ticker.Stop()
	for {
		ran, err := job.Run(ctx, func(ctx context.Context, lock *redlock.Lock) error {
			ctx = lock.Context(context.WithoutCancel(ctx)) // a shutdown lets the run finish
			// The lock is renewed even if the run hangs, which would stop the job on all instances.
			ctx, cancel := context.WithTimeout(ctx, 15*time.Second) // below maxShutdown
			defer cancel()
			return s.ledger.SendReminders(ctx)
		})
		switch {
		case !ran && ctx.Err() != nil:
			return
		case err != nil:
			s.logger.Error("reminders had an error", "ran", ran, "error", err)
		case ran:
			s.logger.Info("sent the reminders")
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
