package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"unicode/utf16"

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
// Windows PowerShell writes, to UTF-8.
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
	case bytes.HasPrefix(data, []byte("\xff\xfe")):
		return fromUTF16(data[2:], binary.LittleEndian)
	case bytes.HasPrefix(data, []byte("\xfe\xff")):
		return fromUTF16(data[2:], binary.BigEndian)
	}
	return bytes.TrimPrefix(data, []byte("\ufeff")), nil
}

func fromUTF16(data []byte, order binary.ByteOrder) ([]byte, error) {
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	runes := utf16.Decode(units)
	if len(data)%2 != 0 || !slices.Equal(utf16.Encode(runes), units) {
		return nil, errors.New("the configuration is not valid UTF-16; save it as UTF-8")
	}
	return []byte(string(runes)), nil
}
