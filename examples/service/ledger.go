package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

var errNoInvoice = errors.New("no such invoice")

// A ledger is what the locks protect. In a real service, it is a database and a payment provider.
// Its methods return when their context is canceled.
type ledger interface {
	// IsPaid returns errNoInvoice if the invoice does not exist.
	IsPaid(ctx context.Context, invoice int) (bool, error)

	// Pay should give the provider the invoice as an idempotency key. A payment is canceled if its lock
	// is lost or maxPayment has passed, but it can still take effect while a retry has the lock.
	Pay(ctx context.Context, invoice int) error

	// Render returns the document of an invoice, or errNoInvoice.
	Render(ctx context.Context, invoice int) (string, error)

	// SendReminders sends all that are due, so it makes up for a run that was interrupted. A run
	// has a deadline, so it must record each reminder that it has sent.
	SendReminders(ctx context.Context) error
}

// A memoryLedger stands in for a real ledger. It has the invoices 1 to 1000, and each process has its own.
type memoryLedger struct {
	mu        sync.Mutex
	payments  map[int]int // by invoice; more than one is the mistake that the lock prevents
	reminders int         // how often they were sent
}

func newMemoryLedger() *memoryLedger {
	return &memoryLedger{payments: make(map[int]int)}
}

func (l *memoryLedger) has(invoice int) bool { return invoice >= 1 && invoice <= 1000 }

func (l *memoryLedger) IsPaid(_ context.Context, invoice int) (bool, error) {
	if !l.has(invoice) {
		return false, errNoInvoice
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.payments[invoice] > 0, nil
}

func (l *memoryLedger) Pay(_ context.Context, invoice int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.payments[invoice]++
	return nil
}

func (l *memoryLedger) Render(_ context.Context, invoice int) (string, error) {
	if !l.has(invoice) {
		return "", errNoInvoice
	}
	return fmt.Sprint("Invoice ", invoice), nil
}

func (l *memoryLedger) SendReminders(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reminders++
	return nil
}
