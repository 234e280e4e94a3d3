package redlock

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
)

// The fields of Config, the keys of a file and the settings in the manual are the same.
func TestConfig_Fields(t *testing.T) {
	t.Parallel()
	var documented []string
	for _, row := range pages.Rows(t, "..", "Setting", "Default", "Meaning") {
		documented = append(documented, pages.Spans(row[0])...)
	}
	var c Config
	config := reflect.ValueOf(&c).Elem()
	places := c.places()
	wordBoundary := regexp.MustCompile(`([a-z0-9])([A-Z])|([A-Z])([A-Z][a-z])`)
	for field, value := range config.Fields() {
		if field.Anonymous {
			continue
		}
		key := strings.ToLower(wordBoundary.ReplaceAllString(field.Name, "${1}${3}_${2}${4}"))
		if place := places[key]; place == nil || reflect.ValueOf(place).Pointer() != value.Addr().Pointer() {
			t.Errorf("places() in config.go does not map %q to Config.%s", key, field.Name)
		}
		if !slices.Contains(documented, key) {
			t.Errorf("the table of settings in docs/configuration.md lacks %q", key)
		}
		if _, caught := config.Type().FieldByName("Dropped" + field.Name); strings.Contains(key, "_") && !caught {
			t.Errorf("ConfigKeys in internal/settings/dropped.go lacks %q", key)
		}
	}
	require.Equal(t, "the number of keys in places()", len(places), config.NumField()-1)
	for _, key := range documented {
		if places[key] == nil {
			t.Errorf("docs/configuration.md has the setting %q, which places() lacks", key)
		}
	}
}
