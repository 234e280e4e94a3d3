// Package versions compiles programs with the released versions of the library. It needs git
// and the full history.
package versions

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// The commits of the released versions, each named for what it added.
const (
	BeforeFences     = "216a9f72d391239c8e454deb288d229d8c710693"
	WithFences       = "1855f2108bbfd63449b1161357c352ebbf538dc9" // and with the restart guard
	WithRecipes      = "1fa0f1c989df9c3feebbcf7a6b132b756de16d99" // and with clusters
	WithQueue        = "465bf0eb32bb49510688d9f9f6465dbe02e8bf36"
	WithReaders      = "b93848d99f3af71dfe9e4dd3f63e898ff9150251"
	WithTurnstile    = "9fd6ca0cbeca5bc572d3a6fd2f163c36a3b3916f" // the queue in which only the first waiter tries
	WithObserve      = "200381b22db1b348c62636abdaa67879836aaaeb"
	WithSafeRepair   = "47c67c206d9b0466faf7b0908ed512e3ecadf7ff" // no repair after a known loss
	WithMinorityRule = "2398113e81c5b778576386a8796c33092f4712fd" // a misconfigured minority does not end Observe
	WithEndedLocks   = "88291e08f0d31acfd477769baf85db3d4387cddd" // nothing starts under a lock that has ended
	WithOwnCopies    = "ee19497b8341912e609384ac3e3a512a9e21af99" // a caller may reuse its strings and its context
	WithLongMarks    = "9a4aa543e335ae88a8e3cf7b5286b5ad5de47a25" // a job's mark may outlast the restart guard
	WithHolderNames  = "7a2605bca1b5ec8e71dd1d14fe388edb26698ddd" // the error for a taken lock names its holder
	WithBusyProcess  = "cd3d0ae9da97eed9c7a81b9bdfbaf9ffb494946b" // a busy process or pool is not taken for an outage
	WithUnitCheck    = "1159c33586b67d0102c468e57953ba3de55a4a22" // a duration that lacks its unit is refused
	WithPeriodCheck  = "b44c30aa9fee176f267d9cd528e0c0f25afc9146" // a period such as 86400000 is refused
	WithSleepTimer   = "f318f53d89d570aa3761ab3bd800e66e0cf7f585" // the timer of a lock counts a sleep
	WithBothClocks   = "e47f5e34bb427a82ec9ebdf6c6ad533c6bca52a8" // extensions and the age of a lock count a sleep too
	WithTLSChecks    = "8cb2f7bbe218fb8ea23ce4f71eedce65a0f4371c" // an address that would expose its password is refused
	WithAlerts       = "424915e45ef9dd1b55d4c6cc66c6ca40cfe998e0" // rejections are reported, and an expiry names its cause
	WithQuorumRule   = "7c822229054abd779968f422d20c91d61074233d" // only a failed majority counts as a quorum failure
	WithShortErrors  = "0d2a0f1e26856fca8ff0fd731f58a06b604dec26" // a group's error shows only its first failures
	WithDeployFiles  = "dfb022f28558f074120786267d13997c5119f651" // and scripts that are safe to replay from a file
	WithLoginChecks  = "bcf4947af4712898f0ecdee66fefefd1c5a500ee" // doctor tries the login on the replicas
	WithHostedAdvice = "6586e9fd060dda65d92020bcc53fbbaf4454bb8d" // doctor warns of a hosted primary's failover
	WithGuardOutages = "234326346d4b1dad092ac9b6a4495987a639ca69" // a refusal of the guard's check is an outage
	WithRedisCache   = "67d703ddeeae40787c60c8384ede62ac001b4d39" // the example service has a cache on Redis
	WithExtraTime    = "6e460db3fcc7cd325a09117a59469020090860ec" // a lock with extra time is renewed in every interval
	WithBusyConnect  = "b67cf1d7e958300bde258ff96c3f231fb20a88db" // a busy process has time to connect through go-redis
	WithLoginErrors  = "e307c0f9b56a0c454aec3f25f6005305e77b6343" // a failed login is an outage of its own service
	WithBackoffRules = "d5d3af6a4577f47ebb6bf11eef79a359623b99ad" // a backoff that overflows does not flood the nodes
)

// A Release is a commit, and the wire version that docs/wire.md defines.
type Release struct{ Commit, Wire string }

// Releases lists them in order.
var Releases = []Release{
	{BeforeFences, "ef5edb9c"},
	{WithFences, "65fab3e2"},
	{WithRecipes, "1e6f51fe"},
	{WithQueue, "2678721f"},
	{WithReaders, "e033e088"},
	{WithTurnstile, "54e05cac"},
	{WithObserve, "54e05cac"},
	{WithSafeRepair, "c64c2145"},
	{WithMinorityRule, "c64c2145"},
	{WithEndedLocks, "c64c2145"},
	{WithOwnCopies, "c64c2145"},
	{WithLongMarks, "c64c2145"},
	{WithHolderNames, "55a24b7a"},
	{WithBusyProcess, "55a24b7a"},
	{WithUnitCheck, "55a24b7a"},
	{WithPeriodCheck, "55a24b7a"},
	{WithSleepTimer, "55a24b7a"},
	{WithBothClocks, "55a24b7a"},
	{WithTLSChecks, "55a24b7a"},
	{WithAlerts, "55a24b7a"},
	{WithQuorumRule, "55a24b7a"},
	{WithShortErrors, "55a24b7a"},
	{WithDeployFiles, "96ab4cb7"},
	{WithLoginChecks, "96ab4cb7"},
	{WithHostedAdvice, "96ab4cb7"},
	{WithGuardOutages, "96ab4cb7"},
	{WithRedisCache, "96ab4cb7"},
	{WithExtraTime, "96ab4cb7"},
	{WithBusyConnect, "af3e5264"},
	{WithLoginErrors, "af3e5264"},
	{WithBackoffRules, "af3e5264"},
}

// Current is the version of the working tree.
const Current = "current"

// Since returns a release and all later ones.
func Since(version string) (commits []string) {
	first := slices.IndexFunc(Releases, func(r Release) bool { return r.Commit == version })
	for _, r := range Releases[first:] {
		commits = append(commits, r.Commit)
	}
	return commits
}

// Previous returns the latest release.
func Previous() string { return Releases[len(Releases)-1].Commit }

// ReadFile returns a file of the repository as a commit has it.
func ReadFile(tb testing.TB, commit, path string) string {
	tb.Helper()
	RequireHistory(tb)
	return run(tb, ".", "git", "show", commit+":"+path) + "\n"
}

// RequireHistory requires that the checkout has the released commits.
func RequireHistory(tb testing.TB) {
	tb.Helper()
	if exec.CommandContext(tb.Context(), "git", "merge-base", "--is-ancestor", BeforeFences, Previous()).Run() != nil {
		tb.Fatal("this test needs git and the project's full history, which an archive or a new repository lacks: " +
			"make test needs no history, but make test-all does; use a full clone, or run git fetch --unshallow")
	}
}

var (
	mu    sync.Mutex
	built = make(map[string]bool) // by the path of the program; guarded by mu
)

// Build compiles the main.go in dir with a version of the library, and returns the path of the
// program. The file can import only what the root module of that version requires.
//
// Sources and programs stay under .bin, because the build cache is keyed by directory.
func Build(tb testing.TB, version, dir string) string {
	tb.Helper()
	RequireHistory(tb)
	mu.Lock()
	defer mu.Unlock()
	root := run(tb, ".", "git", "rev-parse", "--show-toplevel")
	home := filepath.Join(root, ".bin", "versions", version)
	program := filepath.Join(home, filepath.Base(dir))
	if built[program] {
		return program
	}
	module := root
	if version != Current {
		module = filepath.Join(home, "source")
		extract(tb, root, version, module)
	}
	source, err := filepath.Abs(filepath.Join(dir, "main.go"))
	require.NoError(tb, err)
	run(tb, module, "go", "build", "-ldflags=-s -w", "-o", program, source)
	built[program] = true
	return program
}

// extract writes the files of a commit into dir.
func extract(tb testing.TB, root, commit, dir string) {
	tb.Helper()
	require.NoError(tb, os.MkdirAll(dir, 0o700))
	run(tb, root, "sh", "-c", `git archive "$0" | tar -x -C "$1"`, commit, dir)
}

// run runs a command in dir and returns its output.
func run(tb testing.TB, dir, name string, args ...string) string {
	tb.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(tb.Context(), name, args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		tb.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
