package cluster

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

func readJSON(text []byte) (SpecInput, error) {
	keys, err := jsonKeys(text)
	if err != nil {
		return SpecInput{}, err
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		return SpecInput{}, describeSyntaxError(text, syntax)
	}
	return SpecInput{JSON: quoteParameters(text, reflect.TypeFor[Spec]()), keys: keys}, nil
}

// jsonKeys returns the keys of a JSON text, up to its first syntax error. It refuses a repeated key, and excessive
// nesting.
func jsonKeys(text []byte) (keys []inputKey, err error) {
	decoder := jsontext.NewDecoder(bytes.NewReader(text), json.DefaultOptionsV1())
	var seen [maxSpecDepth + 1]keySet // by depth
	var offset int64
	for line := 1; ; {
		token, err := decoder.ReadToken()
		if err != nil {
			return keys, nil
		}
		line += bytes.Count(text[offset:decoder.InputOffset()], []byte("\n"))
		offset = decoder.InputOffset()

		depth := decoder.StackDepth()
		container, tokens := decoder.StackIndex(depth)
		switch {
		case depth == 0:
			return keys, nil
		case depth > maxSpecDepth:
			return nil, tooDeepError(line)
		case tokens == 0:
			seen[depth] = keySet{}
		case container == '{' && tokens%2 == 1:
			key := inputKey{name: token.String(), parent: decoder.StackPointer().Parent().LastToken(), line: line}
			if err := seen[depth].add(key); err != nil {
				return nil, err
			}
			keys = append(keys, key)
		}
	}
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

// quoteParameters turns the numbers and booleans in each pgParameters of a JSON value of type t into strings, exactly
// as written. Text that doesn't fit t is returned unchanged, for ParseSpec to reject.
func quoteParameters(text []byte, t reflect.Type) []byte {
	var object map[string]json.RawMessage
	if t.Kind() != reflect.Struct && t.Kind() != reflect.Map || json.Unmarshal(text, &object) != nil || object == nil {
		return text
	}

	for _, key := range SortedKeys(object) {
		value := object[key]
		isNumberOrBoolean := bytes.ContainsAny(value[:1], "-0123456789tf")
		if t == reflect.TypeFor[map[string]string]() && isNumberOrBoolean {
			object[key] = fmt.Appendf(nil, `"%s"`, value)
		} else if member, known := memberType(t, key); known {
			object[key] = quoteParameters(value, member)
		}
	}
	return mustMarshal(object)
}
