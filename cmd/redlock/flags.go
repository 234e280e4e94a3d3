package main

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

// A duration is a flag with the syntax of [redlock.ParseDuration]. It is never negative.
type duration struct {
	value time.Duration
	set   bool
}

func (d *duration) Set(text string) error {
	const expected = "expected seconds or a duration: "
	value, err := redlock.ParseDuration(text)
	if invalid, ok := errors.AsType[*redlock.ConfigError](err); ok {
		return errors.New(expected + invalid.Msg)
	}
	if value < 0 {
		return errors.New(expected + "must not be negative")
	}
	*d = duration{value: value, set: true}
	return nil
}

func (d *duration) String() string {
	if !d.set {
		return ""
	}
	return d.value.String()
}

func (*duration) Type() string { return "duration" }

// A timeout is a duration that can also be any number of seconds that flock(1) accepts, such as 1e-1.
type timeout struct{ duration }

// maxTimeout stands for any longer wait, so that deadlines do not overflow.
const maxTimeout = 100 * 365 * 24 * time.Hour

func (t *timeout) Set(text string) error {
	err := t.duration.Set(text)
	seconds, notNumber := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil && notNumber == nil && seconds >= 0 && !math.IsInf(seconds, 0) {
		t.duration = duration{value: time.Duration(min(seconds, maxTimeout.Seconds()) * float64(time.Second)), set: true}
		err = nil
	}
	t.value = min(t.value, maxTimeout)
	return err
}

// An exitCode is a flag for an exit status. As in flock(1), a leading zero does not mean octal.
type exitCode int

func (c *exitCode) Set(text string) error {
	code, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32)
	if err != nil || code < 0 || code > 255 {
		return errors.New("expected a number between 0 and 255")
	}
	*c = exitCode(code)
	return nil
}

func (c *exitCode) String() string { return strconv.Itoa(int(*c)) }

func (*exitCode) Type() string { return "int" }

// A singleValue is a string flag that cannot be repeated. Keeping only the last --nodes would
// silently shrink the quorum.
type singleValue struct {
	text string
	set  bool
}

func (v *singleValue) Set(text string) error {
	if v.set {
		return errors.New("the flag may be given only once")
	}
	*v = singleValue{text: text, set: true}
	return nil
}

// String is empty because the value may contain passwords.
func (*singleValue) String() string { return "" }

func (*singleValue) Type() string { return "string" }
