package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/redlock-go/redlock/cmd/redlock/internal/yamldoc"
	"github.com/redlock-go/redlock/redlock"
)

const maxConfigSize = 1 << 20

// readConfig decodes a JSON or YAML file, and reports whether it has any setting.
func readConfig(path string) (cfg redlock.Config, hasSettings bool, err error) {
	data, err := readText(path)
	if err != nil {
		return cfg, false, err
	}
	if filepath.Ext(path) == ".json" || json.Valid(data) {
		var settings map[string]json.RawMessage
		_ = json.Unmarshal(data, &settings) // UnmarshalJSON has the better error
		err = cfg.UnmarshalJSON(data)
		return cfg, len(settings) > 0, err
	}
	document, err := yamldoc.Parse(data)
	if err != nil {
		return cfg, false, fmt.Errorf("%s: %w", path, err)
	}
	if document == nil {
		return cfg, false, nil
	}
	err = cfg.UnmarshalYAML(document.Decode)
	return cfg, len(document.Content) > 0, err
}

// readText returns the content of a file without a byte-order mark. It converts UTF-16, which
// Windows PowerShell writes, to UTF-8. Other bytes pass unchanged, so that the decoders reject Latin-1.
func readText(path string) ([]byte, error) {
	file, err := os.Open(path) //nolint:gosec // The user chooses the file.
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(io.LimitReader(file, maxConfigSize+1))
	switch {
	case err != nil:
		return nil, err
	case len(data) > maxConfigSize:
		return nil, fmt.Errorf("%s is larger than 1 MiB", path)
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return text, err
}
