package cluster

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
)

// Unmarshal is like json.Unmarshal, but its errors name the invalid field, and no Go types.
//
// It accepts only values that can be encoded again. Go decodes some times that it refuses to encode, such as one with
// the offset +24:00, and a process would panic when it writes what it has read.
func Unmarshal(data []byte, v any) error {
	err := json.Unmarshal(data, v)
	if _, isSyntax := errors.AsType[*json.SyntaxError](err); isSyntax {
		return err
	}

	// The errors of encoding/json don't say where a type's own method has failed, but those of version 2 do.
	located := jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
	mistyped, isMistyped := errors.AsType[*json.UnmarshalTypeError](err)
	if err != nil {
		err = jsonv2.Unmarshal(data, v, located)
	} else {
		_, err = jsonv2.Marshal(v, located)
	}
	invalid, ok := errors.AsType[*jsonv2.SemanticError](err)
	if !ok {
		return err
	}

	if isMistyped {
		err = fmt.Errorf("expected %s, found %s", describeType(mistyped.Type), mistyped.Value)
	} else if invalid.Err != nil {
		err = invalid.Err
	}
	if field := fieldPath(reflect.TypeOf(v), invalid.JSONPointer); field != "" {
		return fmt.Errorf("%s: %w", field, err)
	}
	return err
}

// describeType says how a value of t is written in JSON.
func describeType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string in double quotes"
	case reflect.Bool:
		return "true or false, without quotes"
	case reflect.Uint16:
		return fmt.Sprintf("a whole number from 0 to %d", maxSenders)
	case reflect.Uint32:
		return fmt.Sprintf("a whole number from 0 to %d", uint32(math.MaxUint32))
	case reflect.Slice:
		return "an array"
	case reflect.Map, reflect.Struct:
		return "an object"
	default:
		return "a whole number"
	}
}

// mustMarshal encodes a value of one of this package's types, which can't fail.
func mustMarshal(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("cluster: encode %T: %v", v, err))
	}
	return b
}

// fieldPath returns the field of a t that the pointer refers to, such as dbs["a"].changeTime. It ends at an array.
func fieldPath(t reflect.Type, pointer jsontext.Pointer) (path string) {
	for key := range pointer.Tokens() {
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		member, known := memberType(t, key)
		if !known {
			break
		}

		if t.Kind() == reflect.Map {
			path += fmt.Sprintf("[%q]", key)
		} else {
			path += "." + key
		}
		t = member
	}
	return strings.TrimPrefix(path, ".")
}

// memberType returns the type of the member of a map or struct that has this key in JSON.
func memberType(t reflect.Type, key string) (member reflect.Type, known bool) {
	switch t.Kind() {
	case reflect.Map:
		return t.Elem(), true
	case reflect.Struct:
		field, known := fieldNamed(t, key)
		return field.Type, known
	default:
		return nil, false
	}
}
