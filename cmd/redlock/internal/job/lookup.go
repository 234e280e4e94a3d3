package job

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
)

// An ExecError means that the command could not be executed.
type ExecError struct {
	Program string
	Err     error
}

func (e *ExecError) Error() string { return fmt.Sprintf("failed to execute %s: %v", e.Program, e.Err) }

// ShellCode returns the exit status that a shell has after this error.
func (e *ExecError) ShellCode() int {
	if errors.Is(e.Err, exec.ErrNotFound) || errors.Is(e.Err, fs.ErrNotExist) {
		return codeNotFound
	}
	return codeNotExecutable
}

// Check returns an [*ExecError] if program or its interpreter is missing or not executable.
func Check(program string) error {
	if err := findProgram(program); err != nil {
		return &ExecError{Program: program, Err: err}
	}
	return nil
}
