//go:build unix

package cli_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
)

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
	b.run("redlock unlock --yes job --token '\x1b[2J-'", 0, "released", `\x1b`)
	b.requireKeys(0)
}

// For a mark, unlock asks whether the run may start again. A lock with a similar name gets the usual warning.
func TestUnlock_MarkQuestion(t *testing.T) {
	b := newBed(t, 1)
	const run = "redlock run --key-prefix app: --id 1 --skip-exit-code 9 job -- true"
	answer := func(name, question, text string, status int) {
		p := b.startOnTerminal("redlock unlock --key-prefix app: " + name)
		p.expect(question)
		p.send(text)
		warned := strings.Contains(p.wait(status), "live holder")
		require.Equal(t, "a warning of a live holder for "+name, warned, name == "job:run:2")
	}
	b.run(run, 0)
	answer("job:run:1", "May that run start again? [y/N]", "\n", 1)
	b.run(run, 9)
	answer("job:run:1", "May that run start again? [y/N]", "y\n", 0)
	b.run(run, 0)

	b.start(`redlock run --key-prefix app: --ttl 1h job:run:2 -- sh -c 'echo ready; read line'`).expect("ready")
	answer("job:run:2", "Release the lock? [y/N]", "\n", 1)
}

// Without a key prefix, --yes spares a value that may be the application's data, unless --token identifies it.
func TestUnlock_ApplicationData(t *testing.T) {
	b := newBed(t, 1)
	client := b.servers[0].Client
	b.start(`redlock run --key-prefix lock: --ttl 1h job -- sh -c 'echo ready; read line'`).expect("ready")
	for value, ttl := range map[string]time.Duration{"": 0, "session": time.Hour, "1000": 0} {
		client.Set(t.Context(), "job", value, ttl)
		b.run("redlock unlock job --yes", 1, "application's data", "--key-prefix", "--token")
		b.requireKeys(1)
	}
	for _, prefix := range []string{`''`, `'${APP}:'`} {
		b.run("redlock unlock job --yes --key-prefix "+prefix, 78, "--key-prefix")
	}
	b.run("redlock unlock job --yes --key-prefix lock:", 0, "released")
	require.Equal(t, "the lock's keys", client.Exists(t.Context(), "lock:job").Val(), 0)
	b.requireKeys(1)

	client.Set(t.Context(), "lock:job", "another library's", 0)
	b.run("redlock unlock job --yes --key-prefix lock:", 0, "released")
	client.Set(t.Context(), "job", "another library's", 0)
	b.writeGuarded()
	b.admit()
	b.run("redlock unlock --config guard.yaml job --yes --token '"+b.shownToken()+"'", 0, "released")
	b.requireKeys(0)
}

// shownToken returns the first prefix of a token that inspect prints for "job", without its dots.
func (b *bed) shownToken(flags ...string) string {
	b.Helper()
	out := b.run("redlock inspect job "+strings.Join(flags, " "), 0, "token ")
	return regexp.MustCompile(`token (.+?)\.\.\.`).FindStringSubmatch(out)[1]
}

// With --token, unlock releases only the acquisition that inspect has shown, and spares its successor.
func TestUnlock_Token(t *testing.T) {
	b := newBed(t, 1)
	b.hold()
	first := b.shownToken()
	b.run("redlock unlock job --token "+first, 64, "--yes")
	b.run("redlock unlock --yes job --token "+first+"...", 0, "released")
	b.run("redlock unlock --yes job --token "+first, 0, "is free")

	b.hold()
	successor := b.shownToken()
	for token, status := range map[string]int{first: 1, successor[:1]: 1, "": 64, "...": 64} {
		b.run("redlock unlock --yes job --token='"+token+"'", status, "--token")
		b.requireKeys(1)
	}
	b.run("redlock unlock --yes --json job --token "+successor, 0, `"released": true`)
	b.requireKeys(0)

	b.start(`redlock run -s --ttl 1h job -- sh -c 'echo ready; read line'`).expect("ready")
	b.run("redlock unlock --yes job --token "+successor, 1, "1 reader")
	b.requireKeys(1)
}

// A longer prefix tells apart caller-chosen tokens that inspect shows alike.
func TestUnlock_LongerToken(t *testing.T) {
	b := newBed(t, 1)
	require.NoError(t, b.servers[0].Client.Set(t.Context(), "job", "deploy-pipeline-1042", 0).Err())
	b.run("redlock unlock --yes job --token deploy-pipeline-1041", 1, "not released")
	b.run("redlock unlock --yes job --token deploy-pipeline-1042", 0, "released")
	b.requireKeys(0)
}

// With --token, unlock removes the keys of a free lock only if they are all of that acquisition.
func TestUnlock_TokenOnMinority(t *testing.T) {
	b := newBed(t, 3)
	b.writePatient()
	const unlock = "redlock unlock --config patient.json --yes job --token "
	set := func(i int, token string) {
		require.NoError(t, b.servers[i].Client.Set(t.Context(), "job", token, 0).Err())
	}
	set(0, "\x1b[2J-token")
	shown := "'" + b.shownToken("--config patient.json") + "'"
	b.run(unlock+"other", 0, "is free")
	b.requireKeys(1)
	b.run(unlock+shown, 0, "released")
	b.requireKeys(0)

	set(0, "\x1b[2J-token")
	set(1, "another token")
	b.run(unlock+shown, 1, "no holder has a majority")
	b.requireKeys(2)
}

// Unlock leaves a key that keeps managers from writing a released mark back. No form of list shows that key.
func TestUnlock_ClearedMark(t *testing.T) {
	b := newBed(t, 1)
	client := b.servers[0].Client
	b.run("redlock run --id 1 job -- true", 0)
	b.run("redlock list --marks", 0, "job:run:1")
	token, err := client.Get(t.Context(), "job:run:1").Result()
	require.NoError(t, err)
	b.run("redlock unlock --yes job:run:1", 0, "released")
	cleared := "job:run:1:cleared:" + token[:16]
	require.Equal(t, "the value of "+cleared, client.Get(t.Context(), cleared).Val(), token)
	require.Equal(t, cleared+" expires", client.PTTL(t.Context(), cleared).Val() > 0, true)
	for _, flags := range []string{"", "--marks", "--all", "--all --marks"} {
		if text := b.run("redlock list "+flags, 0, "NAME"); strings.Count(text, "\n") != 1 {
			t.Errorf("redlock list %s prints more than its heading:\n%s", flags, text)
		}
	}
}
