package fakeredis

import (
	"bufio"
	"bytes"
	"crypto/sha1" //nolint:gosec // Redis names scripts by it
	"encoding/hex"
	"strconv"
	"strings"
	"sync"

	"github.com/alicebob/miniredis/v2/server"
	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"

	"github.com/redlock-go/redlock/internal/scripts"
)

// miniredis makes a new interpreter for each call of a script, which took half of
// the time of all tests in memory. The library's own scripts are run here, by
// interpreters that are kept; all others are left to miniredis.

// own are the library's scripts, by digest.
var own = sync.OnceValue(func() map[string]*lua.FunctionProto {
	all := make(map[string]*lua.FunctionProto)
	for _, text := range scripts.All {
		chunk, err := parse.Parse(strings.NewReader(text), "<string>")
		if err != nil {
			panic(err)
		}
		proto, err := lua.Compile(chunk, "<string>")
		if err != nil {
			panic(err)
		}
		all[digest(text)] = proto
	}
	return all
})

func digest(text string) string {
	sum := sha1.Sum([]byte(text)) //nolint:gosec // as above
	return hex.EncodeToString(sum[:])
}

// interpreter runs one script at a time, for the peer of a node.
type interpreter struct {
	*lua.LState
	n    *Node
	peer *server.Peer
}

// interpreters are those that run nothing now. No sync.Pool: with the race detector
// that drops one in four, and a new one costs more than most tests.
var interpreters struct {
	mu   sync.Mutex
	idle []*interpreter // guarded by mu
}

func borrowInterpreter() *interpreter {
	interpreters.mu.Lock()
	defer interpreters.mu.Unlock()
	last := len(interpreters.idle) - 1
	if last < 0 {
		return newInterpreter()
	}
	in := interpreters.idle[last]
	interpreters.idle = interpreters.idle[:last]
	return in
}

func giveBack(in *interpreter) {
	interpreters.mu.Lock()
	defer interpreters.mu.Unlock()
	in.n, in.peer = nil, nil // a node may be garbage by now
	interpreters.idle = append(interpreters.idle, in)
}

func newInterpreter() *interpreter {
	in := &interpreter{LState: lua.NewState()}
	redis := in.NewTable()
	redis.RawSetString("call", in.NewFunction(func(*lua.LState) int { return in.call(false) }))
	redis.RawSetString("pcall", in.NewFunction(func(*lua.LState) int { return in.call(true) }))
	redis.RawSetString("error_reply", in.NewFunction(func(*lua.LState) int {
		failed := in.NewTable()
		failed.RawSetString("err", in.Get(1))
		in.Push(failed)
		return 1
	}))
	in.SetGlobal("redis", redis)
	return in
}

// remember notes which scripts the node has.
func (n *Node) remember(name string, args []string) {
	switch {
	case name == "EVAL" && len(args) > 0:
		n.loaded[digest(args[0])] = true
	case name != "SCRIPT" || len(args) == 0:
	case strings.EqualFold(args[0], "LOAD") && len(args) == 2:
		n.loaded[digest(args[1])] = true
	case strings.EqualFold(args[0], "FLUSH"):
		clear(n.loaded)
	}
}

// loadOwn answers SCRIPT LOAD of one of the library's scripts: miniredis would
// parse it anew on each connection.
func loadOwn(peer *server.Peer, args []string) bool {
	if len(args) != 2 || !strings.EqualFold(args[0], "LOAD") {
		return false
	}
	sum := digest(args[1])
	if own()[sum] == nil {
		return false
	}
	peer.WriteBulk(sum)
	return true
}

// scriptExists answers SCRIPT EXISTS.
func (n *Node) scriptExists(peer *server.Peer, args []string) bool {
	if len(args) < 2 || !strings.EqualFold(args[0], "EXISTS") {
		return false
	}
	peer.WriteLen(len(args) - 1)
	for _, digest := range args[1:] {
		if n.loaded[digest] {
			peer.WriteInt(1)
		} else {
			peer.WriteInt(0)
		}
	}
	return true
}

// runOwn runs one of the library's scripts, and reports whether it is one.
func (n *Node) runOwn(peer *server.Peer, name string, args []string) bool {
	if len(args) < 3 {
		return false
	}
	keys, _ := strconv.Atoi(args[1])
	sum := args[0]
	if name == "EVAL" {
		sum = digest(sum)
	}
	proto := own()[sum]
	if proto == nil || name == "EVALSHA" && !n.loaded[sum] {
		return false
	}
	in := borrowInterpreter()
	defer giveBack(in)
	in.n, in.peer = n, peer
	in.SetGlobal("KEYS", in.list(args[2:2+keys]))
	in.SetGlobal("ARGV", in.list(args[2+keys:]))
	defer in.SetTop(0)
	in.Push(in.NewFunctionFromProto(proto))
	if err := in.PCall(0, 1, nil); err != nil {
		peer.WriteError("ERR Error compiling script (new function): " + err.Error()) // as miniredis says it
		return true
	}
	write(peer, in.Get(-1))
	return true
}

func (in *interpreter) list(values []string) *lua.LTable {
	t := in.CreateTable(len(values), 0)
	for _, value := range values {
		t.Append(lua.LString(value))
	}
	return t
}

// call is redis.call, and with protected redis.pcall.
func (in *interpreter) call(protected bool) int {
	args := make([]string, in.GetTop())
	for i := range args {
		args[i] = in.ToString(i + 1)
	}
	if value := in.n.tells(args[0], args[1:]); value != nil && !in.n.refusesInScript(args[0], args[1:]) {
		in.Push(in.value(value))
		return 1
	}
	var out bytes.Buffer
	peer := server.NewPeer(bufio.NewWriterSize(&out, 64))
	peer.Ctx = in.peer.Ctx // the database
	in.n.dispatch(peer, args)
	peer.Flush()
	answer, err := server.ParseReply(bufio.NewReaderSize(&out, 64))
	if err == nil && args[0] == "PTTL" {
		answer = in.n.correctPTTL(args[1], answer)
	}
	in.Push(in.value(answer))
	switch {
	case err == nil:
	case protected:
		failed := in.NewTable()
		failed.RawSetString("err", lua.LString(err.Error()))
		in.Push(failed)
	default:
		in.Error(lua.LString(err.Error()), 1)
	}
	return 1
}

// refusesInScript reports whether the ACL or a fault refuses a command of the script that is running.
func (n *Node) refusesInScript(name string, args []string) bool {
	return n.current != nil && n.refusal(n.current, name, args, false) != ""
}

// value is an answer as a script gets it.
func (in *interpreter) value(answer any) lua.LValue {
	switch answer := answer.(type) {
	case int:
		return lua.LNumber(answer)
	case int64:
		return lua.LNumber(answer)
	case string:
		return lua.LString(answer)
	case server.Simple:
		return lua.LTrue
	case []any:
		t := in.CreateTable(len(answer), 0)
		for _, item := range answer {
			t.Append(in.value(item))
		}
		return t
	}
	return lua.LFalse
}

// write answers with what a script has returned.
func write(peer *server.Peer, value lua.LValue) {
	switch value := value.(type) {
	case lua.LNumber:
		peer.WriteRaw(":" + strconv.FormatInt(int64(value), 10) + "\r\n") // a fencing token may not fit into an int
	case lua.LString:
		peer.WriteBulk(string(value))
	case *lua.LTable:
		if err, failed := value.RawGetString("err").(lua.LString); failed {
			peer.WriteError(string(err))
			return
		}
		peer.WriteLen(value.Len())
		value.ForEach(func(_, item lua.LValue) { write(peer, item) })
	default:
		peer.WriteNull()
	}
}
