package redlock_test

import (
	"crypto/sha1"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/scripts"
	"github.com/redlock-go/redlock/internal/testing/fakeredis"
	"github.com/redlock-go/redlock/internal/testing/faketime"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/rig"
	"github.com/redlock-go/redlock/redlock"
)

const wireGolden = "testdata/wire.golden"

// The settings under which the wire is written down. Random retries would make it vary.
var wireConfig = redlock.Config{
	KeyPrefix: "lock:", Owner: "billing-1", TTL: 30 * time.Second, RetryDelayMin: time.Hour, RetryDelayMax: time.Hour,
}

// scriptTexts are the scripts in the order in which a node is given them.
var scriptTexts = []struct{ name, text string }{
	{"acquire", scripts.Acquire}, {"admit", scripts.Admit}, {"batch", scripts.Batch}, {"confirm", scripts.Confirm},
	{"extend", scripts.Extend}, {"look", scripts.Look}, {"release", scripts.Release}, {"repair", scripts.Repair},
	{"ping", scripts.Ping}, {"set", scripts.Set}, {"queue", scripts.Queue}, {"survey", scripts.Survey},
	{"waiters", scripts.Waiters}, {"retire", scripts.Retire}, {"reader", scripts.Reader},
}

// The commands and scripts that a node receives are those in testdata/wire.golden.
func TestGolden_Wire(t *testing.T) {
	t.Parallel()
	tr := new(transcript)
	rig.Bubble(t, 1, wireConfig, func(_ *testing.T, r *rig.Rig) { tr.ofOneNode(r) })
	rig.Bubble(t, 3, wireConfig, func(_ *testing.T, r *rig.Rig) { tr.ofThreeNodes(r) })
	rig.Bubble(t, 1, wireConfig, func(_ *testing.T, r *rig.Rig) { tr.ofSettings(r) })
	rig.Bubble(t, 1, wireConfig, func(_ *testing.T, r *rig.Rig) { tr.ofReader(r) })
	tr.ofSentinel(t)
	for _, script := range scriptTexts {
		tr.title("the script " + script.name + ", without its comments")
		for line := range strings.Lines(script.text) {
			if !strings.HasPrefix(line, "--") {
				tr.text.WriteString(line)
			}
		}
	}
	// Other programs share the wire: CONTRIBUTING.md says what a
	// change needs, before -update writes it down.
	compareWithGolden(t, wireGolden, tr.text.String())
}

// A transcript records the commands of one node in a form that is the same in every run.
type transcript struct {
	text   strings.Builder
	node   *fakeredis.Node
	others []int // the connections of somebody else
}

// follow records the first node of r from now on, except for some connections.
func (tr *transcript) follow(r *rig.Rig, others ...int) {
	tr.node = r.Nodes[0]
	tr.others = others
}

func (tr *transcript) title(title string) {
	if tr.text.Len() > 0 {
		tr.text.WriteString("\n")
	}
	tr.text.WriteString("# " + title + "\n")
}

// section records the commands that act causes.
func (tr *transcript) section(title string, act func()) {
	synctest.Wait()
	before := len(tr.node.Commands())
	tr.title(title)
	act()
	synctest.Wait()
	var lines []string
	for _, c := range witnessesLast(tr.node.Commands()[before:]) {
		if line := wireLine(c); line != "" && !slices.Contains(tr.others, c.Conn) {
			lines = append(lines, line+"\n")
		}
	}
	if strings.HasSuffix(title, inNoOrder) {
		slices.Sort(lines)
		lines = slices.Compact(lines)
	}
	tr.text.WriteString(strings.Join(lines, ""))
}

// witnessesLast moves the commands of the connections that only check for a load balancer to the end.
func witnessesLast(commands []fakeredis.Command) []fakeredis.Command {
	rank := make(map[int]int) // by connection
	for _, c := range commands {
		if c.Name == "INFO" && c.Args[0] == "replication" {
			rank[c.Conn]++
		} else if c.Name == "INFO" && c.Args[0] == "memory" {
			rank[c.Conn]--
		}
	}
	slices.SortStableFunc(commands, func(a, b fakeredis.Command) int { return rank[a.Conn] - rank[b.Conn] })
	return commands
}

// inNoOrder ends the title of a section whose commands are sent on two connections.
const inNoOrder = ", in no order"

// wireLine is a command as it is shown; empty for the name by which go-redis
// presents itself, which has its version in it.
func wireLine(c fakeredis.Command) string {
	words := []string{c.Name}
	for _, arg := range c.Args {
		word := regexp.MustCompile(`^[0-9a-f]{32}@`).ReplaceAllString(arg, "<random>@")
		word = regexp.MustCompile(`(^|:)[0-9a-f]{16}\b`).ReplaceAllString(word, "$1<process>")
		for _, script := range scriptTexts {
			switch arg {
			case script.text:
				word = "<text of " + script.name + ">"
			case fmt.Sprintf("%x", sha1.Sum([]byte(script.text))):
				word = "<" + script.name + ">"
			}
		}
		if word == "" || strings.Contains(word, "\n") {
			word = strconv.Quote(word)
		}
		words = append(words, word)
	}
	switch line := strings.Join(words, " "); {
	case strings.HasPrefix(strings.ToUpper(line), "CLIENT SETINFO"):
		return ""
	case strings.HasPrefix(line, "CLIENT KILL ID"):
		return "CLIENT KILL ID <id>"
	default:
		return line
	}
}

// ofOneNode records calls whose commands on one node have one possible order.
func (tr *transcript) ofOneNode(r *rig.Rig) {
	ctx, node := r.T.Context(), r.Nodes[0]
	rival := r.NewManager(wireConfig)
	require.NoError(r.T, rival.Ping(ctx))
	tr.follow(r, node.Conns()...)
	tr.section("the first call connects; Ping", func() { r.Connect() })
	var lock *redlock.Lock
	tr.section("TryLock, and the first attempt of Lock", func() { lock = r.MustLock(r.Manager, "report") })
	tr.section("Extend, and each renewal", func() { require.NoError(r.T, lock.Extend(ctx, time.Minute)) })
	tr.section("IsHeld", func() {
		_, err := lock.IsHeld(ctx)
		require.NoError(r.T, err)
	})
	tr.section("IsLocked", func() {
		_, err := r.IsLocked(ctx, "report")
		require.NoError(r.T, err)
	})
	tr.section("Inspect", func() {
		_, err := r.Inspect(ctx, "report")
		require.NoError(r.T, err)
	})
	tr.section("List", func() {
		_, err := r.List(ctx, "re")
		require.NoError(r.T, err)
	})
	tr.section("Unlock", func() { require.NoError(r.T, lock.Unlock(ctx)) })

	tr.section("TryLock WithToken", func() { lock = r.MustLock(r.Manager, "report", redlock.WithToken("import-42")) })
	require.NoError(r.T, lock.Unlock(ctx))
	tr.section("TryLock WithNoExpiry", func() { lock = r.MustLock(r.Manager, "report", redlock.WithNoExpiry()) })
	require.NoError(r.T, lock.Unlock(ctx))

	lock = r.MustLock(r.Manager, "report", redlock.WithToken("import-42"), redlock.WithNoExpiry())
	tr.section("Unlock after both", func() { require.NoError(r.T, lock.Unlock(ctx)) })

	tr.section("TryLock WithFence", func() { lock = r.MustLock(r.Manager, "report", redlock.WithFence()) })
	require.NoError(r.T, lock.Unlock(ctx))

	held := r.MustLock(rival, "report")
	tr.section("Resume", func() {
		resumed, err := r.Resume(ctx, "report", held.Token())
		lock = resumed
		require.NoError(r.T, err)
	})
	require.NoError(r.T, lock.Unlock(ctx))
	_ = held.Unlock(ctx)

	tr.ofWaiter(r, rival, "a lock")
	tr.ofWaiter(r, rival, "a permit", redlock.WithPermits(1))

	r.MustLock(rival, "report")
	tr.section("ForceUnlock", func() { require.NoError(r.T, r.ForceUnlock(ctx, "report")) })
	r.MustLock(rival, "report")
	tr.section("ForceUnlockAll", func() {
		_, err := r.ForceUnlockAll(ctx, "re")
		require.NoError(r.T, err)
	})

	lock = r.MustLock(r.Manager, "report")
	tr.section("Extend, on a node that has forgotten its scripts", func() {
		node.ScriptFlush()
		require.NoError(r.T, lock.Extend(ctx, time.Minute))
	})
}

// ofWaiter records a call that waits for the rival.
func (tr *transcript) ofWaiter(r *rig.Rig, rival *redlock.Manager, what string, opts ...redlock.LockOption) {
	ctx := r.T.Context()
	lock := r.MustLock(rival, "report", opts...)
	r.SetRoundTrip(rig.RTT)
	defer r.SetRoundTrip(0)
	var won <-chan *redlock.Lock
	tr.section("Lock waits for "+what+inNoOrder, func() {
		won = r.LockAsync(r.Manager, "report", opts...)
		faketime.Advance(20 * rig.RTT)
	})
	tr.section("its holder releases"+inNoOrder, func() {
		require.NoError(r.T, lock.Unlock(ctx))
		lock = <-won
		faketime.Advance(5 * rig.RTT)
	})
	tr.section("Unlock after waiting", func() {
		require.NoError(r.T, lock.Unlock(ctx))
		faketime.Advance(1100 * time.Millisecond)
	})
}

// ofThreeNodes records what one node is sent where it stands apart from the others.
func (tr *transcript) ofThreeNodes(r *rig.Rig) {
	ctx, node := r.T.Context(), r.Nodes[0]
	r.Connect()
	tr.follow(r)
	for _, other := range r.Nodes[1:] {
		other.Set("lock:report", "somebody else's", time.Minute)
		other.SetDelay(time.Millisecond, 0) // once they have refused, nothing more is sent to the first
	}
	tr.section("a try that failed where others had refused it: nobody is told", func() {
		_, err := r.TryLock(ctx, "report")
		require.ErrorIs(r.T, err, redlock.ErrTaken)
	})
	for _, other := range r.Nodes[1:] {
		other.FlushAll()
		other.SetDelay(0, 0)
	}
	lock := r.MustLock(r.Manager, "report")
	node.FlushAll()
	tr.section("Extend, on a node that has lost the key: it is given back", func() {
		require.NoError(r.T, lock.Extend(ctx, 0))
	})
	require.NoError(r.T, lock.Unlock(ctx))

	once := true
	node.OnCommand(func(c fakeredis.Command) (a fakeredis.Action) {
		if c.Name == "SET" && once {
			once, a.CutReply = false, true
		}
		return a
	})
	tr.section("a connection that ends before the answer to an acquire", func() { lock = r.MustLock(r.Manager, "report") })
	node.OnCommand(nil)
	require.NoError(r.T, lock.Unlock(ctx))
}

// ofSettings records what the settings of a node change.
func (tr *transcript) ofSettings(r *rig.Rig) {
	ctx, node := r.T.Context(), r.Nodes[0]
	with := func(n redlock.Node) *redlock.Manager {
		cfg := wireConfig
		cfg.Nodes = []redlock.Node{n}
		return r.NewManager(cfg)
	}
	tr.follow(r)
	node.SetUser("locker", "secret")
	user := redlock.Node{Host: "10.0.0.1", Username: "locker", Password: "secret", DB: 3}
	m := with(user)
	var lock *redlock.Lock
	tr.section("with a user, a password and database 3: connecting and TryLock", func() { lock = r.MustLock(m, "report") })
	tr.section("Unlock there", func() { require.NoError(r.T, lock.Unlock(ctx)) })

	node.SetReplicas(1, 0)
	m = with(redlock.Node{Host: "10.0.0.1", Replicas: 1})
	require.NoError(r.T, m.Ping(ctx))
	tr.section("with Replicas: 1, TryLock", func() { lock = r.MustLock(m, "report") })
	tr.section("Extend there", func() { require.NoError(r.T, lock.Extend(ctx, time.Minute)) })
	token := lock.Token()
	other := with(redlock.Node{Host: "10.0.0.1", Replicas: 1})
	require.NoError(r.T, other.Ping(ctx))
	tr.section("Resume there", func() {
		_, err := other.Resume(ctx, "report", token)
		require.NoError(r.T, err)
	})
	require.NoError(r.T, lock.Unlock(ctx))

	m = with(redlock.Client(r.NewClient(redis.Options{})))
	tr.section("through a client that was given: connecting"+inNoOrder, func() { require.NoError(r.T, m.Ping(ctx)) })
	tr.section("TryLock there", func() { lock = r.MustLock(m, "report") })
	tr.section("Unlock there", func() { require.NoError(r.T, lock.Unlock(ctx)) })
	require.NoError(r.T, m.Close(ctx)) // before its client
}

// ofSentinel records the commands of a Sentinel. They come from two connections, in any order.
func (tr *transcript) ofSentinel(t *testing.T) {
	var mu sync.Mutex
	var lines []string // guarded by mu
	rig.BehindSentinels(t, redlock.Node{}, func(_ *testing.T, r *rig.Rig, fakes []*fakeredis.Sentinel) {
		fakes[0].OnCommand(func(c fakeredis.Command) fakeredis.Action {
			mu.Lock()
			defer mu.Unlock()
			lines = append(lines, wireLine(c))
			return fakes[0].Reply(c)
		})
		r.Connect()
		synctest.Wait()
		fakes[0].OnCommand(fakes[0].Reply) // what Close sends depends on a race with closing the connection
	})
	tr.title("a Sentinel, in no order")
	slices.Sort(lines)
	for _, line := range slices.Compact(lines) {
		if line != "" {
			tr.text.WriteString(line + "\n")
		}
	}
}

func (tr *transcript) ofReader(r *rig.Rig) {
	r.MustUnlock(r.MustLock(r.Manager, "report", asReader)) // loads the script
	tr.follow(r)
	tr.section("a reader acquires, extends and releases", func() {
		reader := r.MustLock(r.Manager, "report", asReader)
		r.MustExtend(reader, time.Minute)
		r.MustUnlock(reader)
	})
}
