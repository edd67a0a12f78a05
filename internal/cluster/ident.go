package cluster

import (
	"errors"
	"fmt"
	"strings"
)

// maxIdentLineLength is below the length at which PostgreSQL 13 rejects a line of pg_ident.conf.
const maxIdentLineLength = 4096

// IdentPatterns returns the regular expressions in a valid line of pgIdent, without their leading slashes.
func IdentPatterns(line string) []string {
	fields, _ := identFields(line) // an invalid line has no fields
	var patterns []string
	for i, field := range fields {
		if pattern, found := strings.CutPrefix(field, "/"); found && i > 0 {
			patterns = append(patterns, pattern)
		}
	}
	return patterns
}

// validateIdent checks everything in pgIdent except its regular expressions, which only PostgreSQL can compile.
// PostgreSQL ignores the whole file if one line is invalid, and before version 15 reports that only in its log.
func (s Settings) validateIdent() error {
	if s.PGIdent != nil && s.PGParameters["ident_file"] != "" {
		return errors.New("pgIdent has no effect while pgParameters has ident_file; remove one of them")
	}
	for _, line := range s.PGIdent {
		if _, err := identFields(line); err != nil {
			return fmt.Errorf("pgIdent entry %q %w", line, err)
		}
	}
	return nil
}

// identFields returns the three fields of a line of pg_ident.conf without their quotes, or none for a line that is
// empty or a comment.
func identFields(line string) ([]string, error) {
	switch {
	case strings.ContainsAny(line, "\x00\r\n") || strings.HasSuffix(line, `\`):
		return nil, errors.New("must be a single line; use one entry for each mapping")
	case len(line) > maxIdentLineLength:
		return nil, fmt.Errorf("is longer than %d bytes; split it into several mappings", maxIdentLineLength)
	}

	var fields []string
	for {
		line = strings.TrimLeft(line, " \t")
		if line == "" || line[0] == '#' {
			break
		}
		field, rest, err := cutIdentField(line)
		if err != nil {
			return nil, err
		}
		fields = append(fields, field)
		line = rest
	}

	if len(fields) != 0 && len(fields) != 3 {
		return nil, errors.New(`must have the form "MAPNAME SYSTEM-USERNAME PG-USERNAME"; ` +
			"put a name with spaces in double quotes")
	}
	return fields, nil
}

// cutIdentField returns the field at the start of text, which must not be empty, and the text after the field.
func cutIdentField(text string) (field, rest string, err error) {
	if text[0] == '@' {
		return "", "", errors.New("includes a file; list its names in pgIdent, or put the name in double quotes")
	}

	var value []byte
	quoted := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quoted && strings.HasPrefix(text[i:], `""`):
			value = append(value, c)
			i++
		case c == '"':
			quoted = !quoted
		case !quoted && c == ',':
			return "", "", errors.New("has a list of names; put a name with a comma in double quotes")
		case !quoted && (c == ' ' || c == '\t' || c == '#'):
			return string(value), text[i:], nil
		default:
			value = append(value, c)
		}
	}
	if quoted {
		return "", "", errors.New("lacks a closing double quote")
	}
	return string(value), "", nil
}
