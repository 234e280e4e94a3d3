//go:build unix

package cli_test

import "testing"

// Unlock releases only the holder that the user has confirmed.
func TestUnlock_Confirmation(t *testing.T) {
	b := newBed(t, 1)
	set := func(token string) { b.servers[0].Client.Set(t.Context(), "job", token, 0) }
	answer := func(text, tokenMeanwhile string) *process {
		set("first")
		p := b.startOnTerminal("redlock unlock job")
		p.expect("held by")
		p.expect("[y/N]")
		set(tokenMeanwhile)
		p.send(text)
		return p
	}
	answer("\n", "first").wait(1, "not released")
	b.requireKeys(1)
	answer("y\n", "second").wait(1, "the holder has changed")
	b.run("redlock unlock job", 64, "--yes")
	b.requireKeys(1)
	answer("y\n", "first").wait(0, "released")
	b.requireKeys(0)
	b.run("redlock unlock --json job", 0, `"released": false`)
	set("\x1b[2J-token")
	b.run("redlock unlock --yes job", 0, "released", `\x1b`)
	b.requireKeys(0)
}
