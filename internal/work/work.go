// Package work lets package recipes tell package redlock that a function runs under a lock, so that Close does
// not release it. Package redlock sets the variables.
package work

// Begin and End enclose the work under a *redlock.Lock. After Begin, the caller must check that the lock is valid.
var Begin, End func(lock any)
