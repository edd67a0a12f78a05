package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
)

// Unmarshal is like json.Unmarshal, but its errors name the invalid field, and no Go types. It accepts only values
// that can be encoded again.
func Unmarshal(data []byte, v any) error {
	err := unmarshalEncodable(data, v)
	if err == nil {
		return nil
	}

	field, fieldErr := invalidField(data, reflect.TypeOf(v).Elem(), "")
	if mistyped, ok := errors.AsType[*json.UnmarshalTypeError](fieldErr); ok {
		fieldErr = fmt.Errorf("expected %s, found %s", describeType(mistyped.Type), mistyped.Value)
	}
	if field == "" {
		return cmp.Or(fieldErr, err)
	}
	return fmt.Errorf("%s: %w", field, fieldErr)
}

// unmarshalEncodable is like json.Unmarshal, but fails if the result can't be encoded. Go decodes some times that it
// refuses to encode, such as one with the offset +24:00, and a process would panic when it writes what it has read.
func unmarshalEncodable(data []byte, v any) error {
	if err := json.Unmarshal(data, v); err != nil {
		return err
	}
	_, err := json.Marshal(v)
	return cmp.Or(errors.Unwrap(err), err) // without the Go type that json.MarshalerError adds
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

// invalidField returns the path and the error of the first field that prevents decoding data into a t,
// such as dbs["a"].changeTime. It returns path if data is invalid as a whole, and no error if it is valid.
// encoding/json reports neither keys of maps nor where a type's own UnmarshalJSON failed.
func invalidField(data []byte, t reflect.Type, path string) (string, error) {
	err := unmarshalEncodable(data, reflect.New(t).Interface())
	if err == nil {
		return "", nil
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	var parts map[string]json.RawMessage
	if json.Unmarshal(data, &parts) != nil {
		return path, err
	}

	for _, key := range SortedKeys(parts) {
		member, known := memberType(t, key)
		if !known {
			continue
		}
		name := strings.TrimPrefix(path+"."+key, ".")
		if t.Kind() == reflect.Map {
			name = fmt.Sprintf("%s[%q]", path, key)
		}
		if invalid, err := invalidField(parts[key], member, name); err != nil {
			return invalid, err
		}
	}
	return path, err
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
