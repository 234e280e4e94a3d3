package scripts

import (
	"regexp"
	"testing"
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
