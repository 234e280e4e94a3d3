package docs_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// Every Go block of the manual is the body of an Example, without its setup and its output, or a part of
// examples/service. The Examples that need other libraries are in this package. TestInstall in
// test/release runs the README's program.
func TestExamples_GoBlocks(t *testing.T) {
	t.Parallel()
	example := regexp.MustCompile(
		`(?ms)^func Example\w*\(\) \{\n(?:\t// Setup:.*?\n\n)?(.*?)(?:^\t// (?:Unordered o|O)utput:.*?)?^\}`)
	var bodies []string
	for _, file := range glob(t, "*/example*_test.go", "test/docs/example*_test.go") {
		for _, match := range example.FindAllStringSubmatch(readFile(t, file), -1) {
			bodies = append(bodies, strings.TrimSpace(strings.ReplaceAll("\n"+match[1], "\n\t", "\n")))
		}
	}
	var service string
	for _, file := range glob(t, "examples/service/*.go") {
		service += readFile(t, file)
	}
	blocks := pages.Blocks(t, root, "go")
	require.Equal(t, "the first Go block is a program", strings.HasPrefix(blocks[0].Text, "package main\n"), true)
	for _, block := range blocks[1:] {
		inService := strings.Contains(service, "\n"+block.Text+"\n")
		if !slices.Contains(bodies, block.Text) && !inService {
			t.Errorf("%s:%d: no Example and no part of the service is:\n\n%s", block.Page, block.Line, block.Text)
		}
	}
}

// withoutExample has the exported functions and methods that need no Example of their own, and the reasons.
var withoutExample = map[string]string{
	"Error":         "the Examples of the errors print them",
	"Unwrap":        "package errors calls it",
	"String":        "package fmt calls it",
	"Format":        "package fmt calls it",
	"LogValue":      "package slog calls it",
	"MarshalJSON":   "an encoder calls it",
	"MarshalYAML":   "an encoder calls it",
	"UnmarshalJSON": "a decoder calls it, as in ExampleConfig_UnmarshalJSON",
	"UnmarshalYAML": "a decoder calls it",

	"Lock_Fence": "ExampleWithFence shows it",

	"NewLocker":        "ExampleLocker shows it",
	"Locker_Context":   "ExampleLocker shows it",
	"Locker_Lock":      "gocron calls it",
	"NewElector":       "ExampleElector shows it",
	"Elector_Option":   "ExampleElector shows it",
	"Elector_Context":  "ExampleElector shows it",
	"Elector_Shutdown": "ExampleElector shows it",

	"redlocktest.New":                "an Example has no testing.T; ExampleStart is the same without",
	"otelredlock.WithMeterProvider":  "ExampleHooks shows it",
	"otelredlock.WithTracerProvider": "ExampleHooks shows it",
}

// Every exported function and method has an Example whose output is checked.
func TestExamples_EveryOperation(t *testing.T) {
	t.Parallel()
	operation := regexp.MustCompile(`(?m)^func (?:\(\w+ \*?(\w+)\) )?(\w+)\(`)
	for pkg, api := range readAPI(t) {
		examples := runnableExamples(t, pkg)
		operations := operation.FindAllStringSubmatch(api, -1)
		for _, match := range operations {
			receiver, function := match[1], match[2]
			name := strings.TrimPrefix(receiver+"_"+function, "_")
			exempt := withoutExample[function]+withoutExample[name]+withoutExample[pkg+"."+name] != ""
			if !exempt && !examples[name] {
				t.Errorf("%s.%s has no Example with an output", pkg, name)
			}
		}
		if len(operations) < 3 {
			t.Errorf("found %d operations in %s, want at least 3", len(operations), pkg)
		}
	}
}

// runnableExamples returns the operations of a package that have an Example with an output.
func runnableExamples(t *testing.T, pkg string) map[string]bool {
	t.Helper()
	output := regexp.MustCompile(`// (Unordered o|O)utput:`)
	suffix := regexp.MustCompile(`_[a-z]\w*$`)
	operations := make(map[string]bool)
	for _, file := range glob(t, pkg+"/example*_test.go") {
		for _, example := range strings.Split(readFile(t, file), "\nfunc Example")[1:] {
			name, body, _ := strings.Cut(example, "()")
			if output.MatchString(body) {
				operations[suffix.ReplaceAllString(name, "")] = true
			}
		}
	}
	return operations
}

// An Example can be copied: it uses nothing that its file declares. So these files contain only Examples.
func TestExamples_SelfContained(t *testing.T) {
	t.Parallel()
	declaration := regexp.MustCompile(`(?m)^(func|var|type|const) .*`)
	for _, file := range glob(t, "*/example*_test.go") {
		text := readFile(t, file)
		for _, line := range declaration.FindAllString(text, -1) {
			if strings.Contains(text, "\nfunc Example") && !strings.HasPrefix(line, "func Example") {
				t.Errorf("%s has a helper: %s", file, line)
			}
		}
	}
}
