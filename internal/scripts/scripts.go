// Package scripts holds the Lua scripts that run on the nodes. Nothing is ever
// formatted into one: what varies is an argument.
package scripts

import (
	"embed"
	"strings"
)

//go:embed *.lua
var files embed.FS

// The scripts. Each file starts with its KEYS, ARGV and return value. A key holds a token if
// its value is the token, optionally followed by the byte 31 and a fencing token.
var (
	Acquire  = read("guard.lua") + read("acquire.lua")
	Admit    = read("guard.lua") + read("admit.lua")
	Batch    = read("batch.lua")
	Confirm  = read("confirm.lua")
	Exists   = read("replica.lua") + read("exists.lua")
	Extend   = read("guard.lua") + read("replica.lua") + read("extend.lua")
	Identify = read("identify.lua")
	Look     = read("replica.lua") + read("look.lua")
	Ping     = read("ping.lua")
	Queue    = read("scores.lua") + read("ranges.lua") + read("entries.lua") + read("queue.lua")
	Reader   = read("guard.lua") + read("replica.lua") + read("scores.lua") + read("ranges.lua") + read("reader.lua")
	Release  = read("replica.lua") + read("release.lua")
	Repair   = read("guard.lua") + read("repair.lua")
	Retire   = read("replica.lua") + read("retire.lua")
	Set      = read("set.lua")
	Status   = read("scores.lua") + read("status.lua")
	Survey   = read("survey.lua")
	Waiters  = read("scores.lua") + read("ranges.lua") + read("entries.lua") + read("waiters.lua")
)

// All lists the scripts.
var All = []string{
	Acquire, Admit, Batch, Confirm, Exists, Extend, Identify, Look, Ping, Queue, Reader, Release, Repair, Retire, Set,
	Status, Survey, Waiters,
}

// read returns a file without its comment lines, which a handshake would otherwise send to the server.
func read(name string) string {
	text, err := files.ReadFile(name)
	if err != nil {
		panic(err) // the files are embedded
	}
	var code strings.Builder
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(strings.TrimSpace(line), "--") {
			code.WriteString(line)
		}
	}
	return code.String()
}
