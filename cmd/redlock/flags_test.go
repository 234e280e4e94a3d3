package main

import (
	"testing"
	"time"
)

// A duration is a non-negative number of seconds or has a unit.
func TestFlags_Duration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "2": 2 * time.Second, ".007": 7 * time.Millisecond, "1h30m": 90 * time.Minute,
		"1h 30m": 90 * time.Minute, "1d": 24 * time.Hour, "86400": 24 * time.Hour,
	} {
		var d duration
		if err := d.Set(text); err != nil || d.value != want {
			t.Errorf("Set(%q) = %v, %v; want %v", text, d.value, err, want)
		}
	}
	for _, text := range []string{"", "-1", "NaN", "Inf", "1 5s", "1m30", "99999999999"} {
		if new(duration).Set(text) == nil {
			t.Errorf("Set(%q) succeeded, want an error", text)
		}
	}
}

// A timeout also has the numbers of flock(1), and a huge one does not overflow.
func TestFlags_Timeout(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"1e1": 10 * time.Second, "1e-1": 100 * time.Millisecond, "1d": 24 * time.Hour,
		"9000000000": maxTimeout, "99999999999": maxTimeout,
	} {
		var d timeout
		if err := d.Set(text); err != nil || d.value != want || !d.set {
			t.Errorf("Set(%q) = %v, %v; want %v", text, d.value, err, want)
		}
	}
	for _, text := range []string{"", "-1", "-1e1", "NaN", "Inf", "1 5s"} {
		if new(timeout).Set(text) == nil {
			t.Errorf("Set(%q) succeeded, want an error", text)
		}
	}
}
