package scripts

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"

	"github.com/redlock-go/redlock/internal/testing/require"
)

// Some proxies refuse a script unless it names each command literally.
func TestScripts_LiteralCommands(t *testing.T) {
	computed := regexp.MustCompile(`redis\.p?call([^(]|\([^'])`)
	for _, script := range All {
		if found := computed.FindString(script); found != "" {
			t.Errorf("found %q in:\n%s", found, script)
		}
	}
}

var (
	stringOrComment = regexp.MustCompile(`'[^'\n]*'|--.*`)
	rounded         = regexp.MustCompile(`math\.floor\((?:[^()]|\([^()]*\))*\)`)
	floatSource     = regexp.MustCompile(`[/^]|\b\d+[.eE]\w*|[^.]\.\d+|\d{19,}|\b(?:math|cjson|cmsgpack|struct)\.\w+`)
	commandName     = regexp.MustCompile(`redis\.p?call\('(\w+)'`)

	// floatFree lists the commands whose replies contain no float, unless WITHSCORES asks for one.
	floatFree = strings.Fields(`DEL EXISTS GET GETRANGE HGET HMGET HSET INFO PERSIST PEXPIRE PTTL PUBLISH SET
		SPUBLISH TIME ZADD ZCOUNT ZRANGE ZRANK ZREM`)
)

// floats returns the parts of a script that can produce a float in Lua 5.4.
func floats(script string) []string {
	script = strings.Replace(script, read("scores.lua"), "", 1) // see TestScripts_Scores
	code := rounded.ReplaceAllString(stringOrComment.ReplaceAllString(script, "''"), "0")
	found := slices.DeleteFunc(floatSource.FindAllString(code, -1), func(source string) bool {
		return source == "math.min" || source == "math.max"
	})
	for _, call := range commandName.FindAllStringSubmatch(script, -1) {
		if !slices.Contains(floatFree, call[1]) {
			found = append(found, call[1])
		}
	}
	if strings.Contains(strings.ToUpper(script), "WITHSCORE") {
		found = append(found, "WITHSCORES")
	}
	return found
}

// No script has a float in Lua 5.4, which Dragonfly and Garnet run. There, arithmetic on integers yields
// integers, so it is enough to rule out the sources of floats.
func TestScripts_Integers(t *testing.T) {
	for _, script := range All {
		if found := floats(script); len(found) > 0 {
			t.Errorf("found %q, want integer literals, math.floor or a function of scores.lua in:\n%s", found, script)
		}
	}
	for _, float := range []string{
		"2e15", "1.0", ".5", "10000000000000000000", "2 ^ 52", "math.floor(a) / 2", "math.pow(2, 52)", "math.huge",
		"redis.call('ZSCORE', a, b)", "redis.call('ZRANGE', a, 0, 0, 'WITHSCORES')[2]",
	} {
		if len(floats("return "+float)) == 0 {
			t.Errorf("the check misses %s", float)
		}
	}
}

// Scores are rounded, which in Lua 5.4 makes them integers. This interpreter has only one kind of
// number, so a fraction stands in for a float.
func TestScripts_Scores(t *testing.T) {
	for score, want := range map[string]lua.LNumber{
		"2000000000001350.5":       2000000000001350,
		"'2000000000001350.5'":     2000000000001350,
		"'2.0000000000013505E+15'": 2000000000001350,
		"'3e+15'":                  3000000000000000,
	} {
		state := lua.NewState()
		defer state.Close()
		stub := "redis = {call = function(name) return name == 'ZSCORE' and " + score + " or {'a', " + score + "} end}\n"
		calls := "return score_of('set', 'a'), select(2, member_at('set', 0))"
		require.NoError(t, state.DoString(stub+read("scores.lua")+calls))
		require.Equal(t, "score_of for "+score, state.Get(1), lua.LValue(want))
		require.Equal(t, "member_at for "+score, state.Get(2), lua.LValue(want))
	}
}

// No SET with KEEPTTL can create a key, which would never expire. It is not enough that the script has found the
// key, because a server replays the command alone from its append-only file.
func TestScripts_KeepTTL(t *testing.T) {
	calls := regexp.MustCompile(`.*'KEEPTTL'.*`).FindAllString(strings.Join(All, "\n"), -1)
	if len(calls) == 0 {
		t.Fatal("found no call with KEEPTTL")
	}
	for _, call := range calls {
		if !strings.Contains(call, "'XX'") {
			t.Errorf("want XX in: %s", call)
		}
	}
}
