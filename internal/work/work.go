// Package work lets package recipes tell package redlock that a function runs under a lock, so that Close does
// not release it. Package redlock sets the variables.
package work

var (
	// Begin starts the work under a *redlock.Lock. The caller must then check that the lock is valid.
	Begin func(lock any)

	// End follows Begin when the work has returned.
	End func(lock any)
)
