// Package scripts holds the Lua scripts that run on the nodes. Nothing is ever
// formatted into one: what varies is an argument.
package scripts

import _ "embed"

// The scripts by name. Each opens with its arguments and what it returns. A key holds a
// token if its value is that, or that and a fence behind the character 31.
var (
	//go:embed acquire.lua
	Acquire string
	//go:embed admit.lua
	Admit string
	//go:embed batch.lua
	Batch string
	//go:embed confirm.lua
	Confirm string
	//go:embed extend.lua
	Extend string
	//go:embed look.lua
	Look string
	//go:embed release.lua
	Release string
)

// All are the scripts as a link numbers them, from 1 on.
var All = []string{Acquire, Admit, Batch, Confirm, Extend, Look, Release}
