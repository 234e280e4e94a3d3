package main

import (
	"context"
	"sync"
)

// A ledger is what the locks protect. In a real service, it is a database and a payment provider.
// Its methods return when their context is canceled.
type ledger interface {
	IsPaid(ctx context.Context, invoice int) (bool, error)
	Pay(ctx context.Context, invoice int) error
	SendReminders(ctx context.Context) error
}

// A memoryLedger stands in for a real ledger. Each process has its own.
type memoryLedger struct {
	mu        sync.Mutex
	payments  map[int]int // by invoice; more than one is the mistake that the lock prevents
	reminders int         // how often they were sent
}

func newMemoryLedger() *memoryLedger {
	return &memoryLedger{payments: make(map[int]int)}
}

func (l *memoryLedger) IsPaid(_ context.Context, invoice int) (bool, error) {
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

func (l *memoryLedger) SendReminders(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reminders++
	return nil
}
