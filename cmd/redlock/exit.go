package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/redlock-go/redlock/cmd/redlock/internal/job"
	"github.com/redlock-go/redlock/internal/failure"
)

// Exit statuses. Those from 64 on follow sysexits.h.
const (
	statusFailure     = 1
	statusUsage       = 64
	statusUnavailable = 69
	statusSystem      = 71
	statusLost        = 75
	statusConfig      = 78
)

// An exitError sets the exit status. Any other error is a usage error, like those of cobra.
type exitError struct {
	status job.Status
	cause  error // printed unless it is nil
}

func (e *exitError) Error() string { return fmt.Sprintf("exit status %d: %v", e.status.Code, e.cause) }

func withStatus(code int, cause error) error {
	return &exitError{status: job.Status{Code: code}, cause: cause}
}

// managerError gives an error of the library its exit status.
func managerError(err error) error {
	if failure.Classify(err) != failure.Transient {
		return withStatus(statusConfig, err)
	}
	return withStatus(statusUnavailable, err)
}

// exit reports err and ends the process.
func exit(err error) {
	if err == nil {
		os.Exit(0)
	}
	e, ok := errors.AsType[*exitError](err)
	if !ok {
		logf("%v\nRun 'redlock help' for usage.", err)
		os.Exit(statusUsage)
	}
	if e.cause != nil {
		logf("%v", e.cause)
	}
	e.status.Exit()
}
