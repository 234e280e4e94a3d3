package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/term"
)

// credentials matches the secrets of a URI. Usage errors quote misplaced arguments.
var credentials = regexp.MustCompile(`(://:?)\S*(@)|(password=)[^\s"]+`)

// passwordAdvice is a text of the library that only looks like a secret.
const passwordAdvice = "write redis://:password@host" //nolint:gosec // see above

// withoutGoNames replaces the names in errors of the library and of pflag that mean nothing outside Go.
// Tests in test/cli provoke each of these errors, and fail if its text changes.
var withoutGoNames = strings.NewReplacer(
	"or set KeyPrefix", "or set key_prefix",
	" (in Go, SentinelPlaintext)", "",
	"or use commas and ParseNodes", "or separate them with commas in one string",
	"and call Admit", "and run 'redlock admit'",
	"; see redis.ParseURL", "",
	"got a time.Time", "got a date",
	"strconv.ParseBool: parsing", "expected true or false, got",
).Replace

// logf prints a message on standard error.
func logf(format string, args ...any) {
	message := strings.TrimPrefix(withoutGoNames(fmt.Sprintf(format, args...)), "redlock: ")
	parts := strings.Split(message, passwordAdvice)
	for i, part := range parts {
		parts[i] = credentials.ReplaceAllString(part, "${1}${3}***${2}")
	}
	fmt.Fprintln(os.Stderr, "redlock:", strings.Join(parts, passwordAdvice))
}

// noticef is like logf, but prints only on a terminal, so that cron sends no mail for routine events.
func noticef(format string, args ...any) {
	if isTerminal(os.Stderr) {
		logf(format, args...)
	}
}

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// A result is the output of a subcommand. Tabs in its text separate columns.
type result interface{ writeText(io.Writer) }

func printResult(r result, asJSON bool) (err error) {
	if asJSON {
		var text strings.Builder
		encoder := json.NewEncoder(&text)
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		if err = encoder.Encode(r); err == nil {
			_, err = os.Stdout.WriteString(escapeJSON(text.String()))
		}
	} else {
		table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
		r.writeText(table)
		err = table.Flush()
	}
	if err != nil {
		return withStatus(statusSystem, err)
	}
	return nil
}

// escapeJSON escapes the characters that could control a terminal, and that package json leaves alone.
// They occur only within strings.
func escapeJSON(text string) string {
	var escaped strings.Builder
	for _, r := range text {
		if r == '\n' || strconv.IsGraphic(r) {
			escaped.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&escaped, `\u%04x`, unit)
		}
	}
	return escaped.String()
}

// printable quotes text from a server if it could control the terminal.
func printable(s string) string {
	if !utf8.ValidString(s) || strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsGraphic(r) }) {
		return strconv.Quote(s)
	}
	return s
}
