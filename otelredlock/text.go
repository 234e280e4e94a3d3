package otelredlock

import (
	"strconv"
	"unicode/utf8"
)

// text returns s, quoted if it is not UTF-8. Every recorded string that is not a constant must pass through
// it: an OTLP exporter cannot encode invalid UTF-8, and drops the application's whole batch.
func text(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return strconv.Quote(s)
}
