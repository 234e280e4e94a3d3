package docs_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.yaml.in/yaml/v3"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Every YAML block is a valid configuration.
func TestBlocks_YAML(t *testing.T) {
	t.Parallel()
	for _, block := range pages.Blocks(t, root, "yaml") {
		var cfg redlock.Config
		err := yaml.Unmarshal([]byte(block.Text), &cfg)
		if err == nil {
			_, err = redlock.New(cfg)
		}
		if err != nil {
			t.Errorf("%s:%d: %v", block.Page, block.Line, err)
		}
	}
}

// checkSettings returns an error for each line of a configuration file that is not in effect on the server.
func checkSettings(t *testing.T, server *servers.Server, settings []string) error {
	var errs []error
	for _, line := range settings {
		name, want, _ := strings.Cut(line, " ")
		got, err := server.Client.ConfigGet(t.Context(), name).Result()
		if err != nil || got[name] != strings.Trim(want, `"`) {
			errs = append(errs, fmt.Errorf("%s: the server has %q, %v", line, got, err))
		}
	}
	return errors.Join(errs...)
}

// A server accepts every command in a block of Redis commands.
func TestBlocks_RedisCommands(t *testing.T) {
	t.Parallel()
	server := servers.Start(t, servers.Redis70, servers.Options{}) // the oldest
	for _, block := range pages.Blocks(t, root, "redis") {
		for line := range strings.Lines(block.Text) {
			if err := runCommand(t, server, line).Err(); err != nil && !errors.Is(err, redis.Nil) {
				t.Errorf("%s:%d: %s: %v", block.Page, block.Line, strings.TrimSpace(line), err)
			}
		}
	}
}

// runCommand sends a line of the manual to a server.
func runCommand(t *testing.T, server *servers.Server, line string) *redis.Cmd {
	var args []any
	for _, arg := range strings.Fields(line) {
		if arg == `""` {
			arg = ""
		}
		args = append(args, arg)
	}
	return server.Client.Do(t.Context(), args...)
}

// Every shell command in an indented block works, and so does every go or make command in the text.
//
// The demo runs alone, because it checks its steps in real time, with timeouts from 250 ms.
func TestBlocks_Shell(t *testing.T) {
	// The commands run offline, and build other modules than this one. go list downloads what they import.
	if out, err := shell(t, "go list -test ./... && GOWORK=auto go list -C cmd/redlock").CombinedOutput(); err != nil {
		t.Fatalf("downloading the dependencies: %v\n%s", err, out)
	}
	places := make(map[string]string) // by command line
	for _, page := range pages.Read(t, root) {
		for _, span := range pages.Spans(page.Prose()) {
			if strings.HasPrefix(span, "go ") || strings.HasPrefix(span, "make ") {
				places[span] = page.Name
			}
		}
	}
	for _, block := range pages.Blocks(t, root, pages.Indented) {
		for line := range strings.Lines(block.Text) {
			if line = strings.TrimSpace(line); line != "" {
				places[line] = fmt.Sprintf("%s:%d", block.Page, block.Line)
			}
		}
	}
	for line, place := range places {
		t.Run(fmt.Sprintf("%.30s", line), func(t *testing.T) {
			if !strings.HasPrefix(line, "go run ") {
				t.Parallel()
			}
			if err := runShell(t, line); err != nil {
				t.Errorf("%s: %s: %v", place, line, err)
			}
		})
	}
}

// runShell runs a command line, or the closest equivalent that is quick and needs no network.
func runShell(t *testing.T, line string) error {
	t.Helper()
	words := strings.Fields(line)
	program := strings.Join(words[:min(2, len(words))], " ")
	wanted := "" // the prefix of the output
	switch {
	case words[0] == "make":
		line = "make -n " + words[1]
	case program == "go test":
		wanted = "Test" // at least one test matches
		line = strings.Replace(line, " -run ", " -list ", 1)
	case program == "go install": // the command's go.work replaces the pinned library with the checkout
		line = fmt.Sprintf(`export GOWORK=auto GOBIN=%q; %s && "$GOBIN"/redlock --help`, t.TempDir(), line)
	case program == "go get": // TestInstall in test/release downloads the package
		line = strings.Replace(line, "go get", "go list", 1)
	case strings.HasPrefix(line, "REDLOCK_NODES="):
		line += `; printf %s "$REDLOCK_NODES"`
	case program != "go run":
		return errors.New("runShell cannot check this kind of command")
	}
	out, err := shell(t, line, "GOPROXY=off", "GOSUMDB=off").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), wanted) {
		return fmt.Errorf("%v\n%s", err, out)
	}
	if strings.HasPrefix(line, "REDLOCK_NODES=") {
		nodes, err := redlock.ParseNodes(string(out))
		if err != nil {
			return err
		}
		_, err = redlock.New(redlock.Config{Nodes: nodes})
		return err
	}
	return nil
}

// shell returns a command that runs line at the top of the repository, with additions to the environment.
func shell(t *testing.T, line string, env ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
	cmd.Dir = root
	cmd.Env = slices.Concat(os.Environ(), []string{"GOWORK=off", "GOFLAGS=-trimpath -buildvcs=false"}, env)
	return cmd
}

// The manual has no block in a language that no test checks. A new language needs a new test.
func TestBlocks_Languages(t *testing.T) {
	t.Parallel()
	const diagram = "text"
	checked := []string{"acl", "go", "redis", "wire", "yaml", pages.Indented}
	checkedOnPage := map[string][]string{ // by TestInstall in test/release, and by TestService_Session
		"README.md":     {"sh"},
		"docs/guide.md": {"console"},
	}
	for _, page := range pages.Read(t, root) {
		known := slices.Concat(checked, checkedOnPage[page.Name])
		for _, block := range page.Blocks() {
			if block.Language != diagram && !slices.Contains(known, block.Language) {
				t.Errorf("%s:%d: no test checks a block of %q", page.Name, block.Line, block.Language)
			}
		}
	}
}
