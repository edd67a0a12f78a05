package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
)

// Unmarshal is like json.Unmarshal, but its errors always name the invalid field.
func Unmarshal(data []byte, v any) error {
	err := json.Unmarshal(data, v)
	var mistyped *json.UnmarshalTypeError // names the field itself
	switch {
	case err == nil:
		return nil
	case errors.As(err, &mistyped) && strings.HasPrefix(mistyped.Value, "number"):
		switch mistyped.Type.Kind() {
		case reflect.Uint16:
			return fmt.Errorf("%w; it takes whole numbers from 0 to %d", err, maxSenders)
		case reflect.Uint32:
			return fmt.Errorf("%w; it takes whole numbers from 0 to %d", err, math.MaxUint32)
		}
	case mistyped == nil:
		if field := invalidField(data, reflect.TypeOf(v).Elem(), ""); field != "" {
			return fmt.Errorf("%s: %w", field, err)
		}
	}
	return err
}

// mustMarshal encodes a value of one of this package's types, which can't fail.
func mustMarshal(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("cluster: encode %T: %v", v, err))
	}
	return b
}

// invalidField returns the path of the first field that prevents decoding data into a t, such as
// dbs["a"].changeTime, or path if data is invalid as a whole. encoding/json doesn't report where a
// type's own UnmarshalJSON failed.
func invalidField(data []byte, t reflect.Type, path string) string {
	if json.Unmarshal(data, reflect.New(t).Interface()) == nil {
		return ""
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	var parts map[string]json.RawMessage
	if json.Unmarshal(data, &parts) != nil {
		return path
	}
	for _, key := range SortedKeys(parts) {
		var inner reflect.Type
		var name string
		switch t.Kind() {
		case reflect.Map:
			inner, name = t.Elem(), fmt.Sprintf("%s[%q]", path, key)
		case reflect.Struct:
			f, ok := fieldNamed(t, key)
			if !ok {
				continue
			}
			inner, name = f.Type, strings.TrimPrefix(path+"."+f.name, ".")
		default:
			return path
		}
		if invalid := invalidField(parts[key], inner, name); invalid != "" {
			return invalid
		}
	}
	return path
}
