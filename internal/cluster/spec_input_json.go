package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

func readJSON(text []byte) (SpecInput, error) {
	// The walk ends at the first syntax error, which Unmarshal describes better. But it finds excessive nesting first.
	walk := jsonWalk{text: text, decoder: json.NewDecoder(bytes.NewReader(text)), line: 1}
	walk.decoder.UseNumber()
	if err := walk.value("", 0); errors.Is(err, ErrSpecRefused) {
		return SpecInput{}, err
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		return SpecInput{}, describeSyntaxError(text, syntax)
	}
	return SpecInput{JSON: quoteParameters(text), keys: walk.keys}, nil
}

// jsonWalk collects the keys of a JSON text, and checks its limits.
type jsonWalk struct {
	text    []byte
	decoder *json.Decoder
	offset  int64 // where the last token ends
	line    int   // of the last token
	keys    []inputKey
}

func (w *jsonWalk) token() (json.Token, error) {
	token, err := w.decoder.Token()
	w.line += bytes.Count(w.text[w.offset:w.decoder.InputOffset()], []byte("\n"))
	w.offset = w.decoder.InputOffset()
	return token, err
}

// value reads the value of the key name, which is inside depth objects or arrays.
func (w *jsonWalk) value(name string, depth int) error {
	opening, err := w.token()
	if _, isContainer := opening.(json.Delim); err != nil || !isContainer {
		return err
	}
	if depth == maxSpecDepth {
		return tooDeepError(w.line)
	}

	seen := keySet{}
	for w.decoder.More() {
		key := inputKey{parent: name}
		if opening == json.Delim('{') {
			token, err := w.token()
			if err != nil {
				return err
			}
			key.name, _ = token.(string)
			key.line = w.line
			if err := seen.add(key); err != nil {
				return err
			}
			w.keys = append(w.keys, key)
		}
		if err := w.value(key.name, depth+1); err != nil {
			return err
		}
	}
	_, err = w.token() // the closing bracket
	return err
}

// describeSyntaxError says where the error is, and names the mistakes that people often make.
func describeSyntaxError(text []byte, syntax *json.SyntaxError) error {
	_, size := utf8.DecodeLastRune(text[:syntax.Offset]) // the offset follows the invalid character
	offset := int(syntax.Offset) - size
	before, rest := bytes.TrimRight(text[:offset], " \t\r\n"), text[offset:]
	character, _ := utf8.DecodeRune(rest)

	cause := syntax.Error()
	switch {
	case bytes.HasSuffix(before, []byte(",")) && (character == '}' || character == ']'):
		offset = len(before) - 1
		cause = "JSON allows no comma after the last element; remove it"
	case character == '#' || startsWithComment(rest):
		cause = "JSON has no comments; remove this one"
	case strings.ContainsRune("'‘’“”„", character):
		cause = fmt.Sprintf(`JSON needs straight double quotes (") instead of %c`, character)
	}

	line := 1 + bytes.Count(text[:offset], []byte("\n"))
	column := 1 + utf8.RuneCount(text[bytes.LastIndexByte(text[:offset], '\n')+1:offset])
	return fmt.Errorf("invalid JSON document: line %d, column %d: %s", line, column, cause)
}

func startsWithComment(text []byte) bool {
	return bytes.HasPrefix(text, []byte("//")) || bytes.HasPrefix(text, []byte("/*"))
}

// quoteParameters turns the numbers and booleans in the pgParameters of a JSON spec into strings, exactly as written.
// Text that is no object is returned unchanged, for ParseSpec to reject.
func quoteParameters(text []byte) []byte {
	var spec map[string]json.RawMessage
	if json.Unmarshal(text, &spec) != nil {
		return text
	}

	for _, key := range SortedKeys(spec) {
		var parameters map[string]json.RawMessage
		if !strings.EqualFold(key, "pgParameters") || json.Unmarshal(spec[key], &parameters) != nil {
			continue
		}
		for _, name := range SortedKeys(parameters) {
			value := parameters[name]
			if isNumberOrBoolean := bytes.ContainsAny(value[:1], "-0123456789tf"); isNumberOrBoolean {
				parameters[name] = fmt.Appendf(nil, `"%s"`, value)
			}
		}
		spec[key] = mustMarshal(parameters)
	}
	return mustMarshal(spec)
}
