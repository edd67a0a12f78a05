package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The limits of a spec or patch that a user gives. A real spec has a few kilobytes and three levels.
const (
	MaxSpecBytes = 1 << 20 // also after YAML's aliases are expanded
	maxYAMLBytes = 1 << 18 // less, because its parser needs up to 200 bytes of memory for each byte
	maxSpecDepth = 32
)

// ErrSpecRefused is in the errors for input that is past a limit, or that is ambiguous. Earlier versions have accepted
// such input, so it must not stop the sentinel of an existing cluster.
var ErrSpecRefused = errors.New("the spec is refused")

// SpecInput is a spec or a patch that a user has written in JSON or YAML.
type SpecInput struct {
	// JSON is the input for ParseSpec or Spec.Patch. Numbers and booleans in pgParameters have become strings, which is
	// how they are stored.
	JSON []byte

	keys []inputKey
}

// inputKey is the key of an object's member, and the line on which it stands.
type inputKey struct {
	parent, name string
	line         int
}

// ParseSpecInput parses a spec or patch in UTF-8, or with a byte order mark also in UTF-16.
//
// Text that starts with a brace or with a comment of JavaScript is JSON. Read as YAML, JSON whose quotes a shell has
// removed would be valid, and would have only unknown fields.
func ParseSpecInput(content []byte) (SpecInput, error) {
	if len(content) > MaxSpecBytes {
		return SpecInput{}, fmt.Errorf("%w: it is larger than %d KiB", ErrSpecRefused, MaxSpecBytes>>10)
	}
	text, valid, err := transform.Bytes(unicode.BOMOverride(encoding.UTF8Validator), content)
	if err != nil {
		return SpecInput{}, fmt.Errorf("%w: line %d is not valid UTF-8; save the file in that encoding",
			ErrSpecRefused, 1+bytes.Count(content[:valid], []byte("\n")))
	}

	switch trimmed := bytes.TrimSpace(text); {
	case len(trimmed) == 0:
		return SpecInput{JSON: text}, nil // for ParseSpec to reject
	case trimmed[0] == '{', trimmed[0] == '[', startsWithComment(trimmed), json.Valid(trimmed):
		return readJSON(text)
	default:
		return readYAML(text)
	}
}

// Locate adds a line's number to an error that names a field of the input. Validation doesn't know the text, so the
// line is that of the first key that the error names, or of a member of that key if the error names one too.
func (in SpecInput) Locate(err error) error {
	if err == nil || !slices.ContainsFunc(in.keys, func(k inputKey) bool { return k.line > 1 }) {
		return err
	}

	problem, _, _ := strings.Cut(strings.ToLower(err.Error()), "; ") // advice follows, which may name other fields
	var found inputKey
	for _, word := range strings.FieldsFunc(problem, func(r rune) bool { return strings.ContainsRune(` .:,"'[]()`, r) }) {
		isNamed := func(k inputKey) bool { return k.parent == found.name && strings.EqualFold(k.name, word) }
		if i := slices.IndexFunc(in.keys, isNamed); i >= 0 {
			found = in.keys[i]
		}
	}
	if found.line == 0 {
		return err
	}
	return fmt.Errorf("%w (line %d)", err, found.line)
}

func tooDeepError(line int) error {
	return fmt.Errorf("%w: line %d is nested more than %d levels deep", ErrSpecRefused, line, maxSpecDepth)
}

// keySet has the lines of one object's keys.
type keySet map[string]int

// add fails if the object has the key already, because one of the two values would be ignored.
func (s keySet) add(key inputKey) error {
	if first, exists := s[key.name]; exists {
		return fmt.Errorf("%w: line %d repeats the key %q of line %d", ErrSpecRefused, key.line, key.name, first)
	}
	s[key.name] = key.line
	return nil
}
