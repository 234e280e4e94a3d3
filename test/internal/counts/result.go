package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
)

// result is what came of the tests of one module.
type result struct {
	Module                  string
	Passed, Skipped, Failed int
	Reason                  string // for failures that are not those of tests
}

func (r result) String() string {
	text := fmt.Sprintf("%s: %d passed, %d skipped, %d failed", r.Module, r.Passed, r.Skipped, r.Failed)
	if r.Reason != "" {
		text += " (" + r.Reason + ")"
	}
	return text
}

// keep appends the result to the file at path.
func (r result) keep(path string) error {
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(append(line, '\n'))
	if closed := file.Close(); err == nil {
		err = closed
	}
	return err
}

// total prints the results that were kept at path, and the sum in the last line.
// It reports whether every run has passed, and status is 0.
func total(path, status string, out io.Writer) (bool, error) {
	runs, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, err
	}
	var sum result
	for line := range bytes.Lines(runs) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return false, err
		}
		fmt.Fprintln(out, r)
		sum.Passed += r.Passed
		sum.Failed += r.Failed
		sum.Skipped += r.Skipped
	}
	switch {
	case sum.Failed > 0:
	case status != "0":
		fmt.Fprintln(out, "a suite could not start, or another step has failed; see the error above")
		sum.Failed = 1
	case sum.Passed == 0:
		fmt.Fprintln(out, "no test has run")
		sum.Failed = 1
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", sum.Passed, sum.Failed, sum.Skipped)
	return sum.Failed == 0, nil
}
