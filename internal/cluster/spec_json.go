package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"
)

// ParseSpec decodes a spec, or returns an error that names the invalid field. Like 0.17, it ignores
// unknown fields; UnknownFields lists them.
func ParseSpec(data []byte) (*Spec, error) {
	var s *Spec
	if err := Unmarshal(data, &s); err != nil {
		return nil, err
	}
	if s == nil {
		return nil, errors.New("the spec is null")
	}
	return s, nil
}

// MaxReportedFields is how many of the UnknownFields get a warning of their own.
const MaxReportedFields = 5

// UnknownFields returns the paths of the fields in a spec or a patch that Spec doesn't have.
func UnknownFields(data []byte) []string {
	var tree any
	if json.Unmarshal(data, &tree) != nil {
		return nil
	}
	return unknownFields(tree, reflect.TypeFor[Spec](), "")
}

func unknownFields(tree any, t reflect.Type, path string) []string {
	object, ok := tree.(map[string]any)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if !ok || t.Kind() != reflect.Struct && t.Kind() != reflect.Map {
		return nil
	}
	var unknown []string
	for _, key := range SortedKeys(object) {
		if t.Kind() == reflect.Map {
			unknown = append(unknown, unknownFields(object[key], t.Elem(), path+key+".")...)
		} else if f, ok := fieldNamed(t, key); ok {
			unknown = append(unknown, unknownFields(object[key], f.Type, path+f.name+".")...)
		} else {
			unknown = append(unknown, path+key)
		}
	}
	return unknown
}

type jsonField struct {
	reflect.StructField
	name string // in JSON
}

// fieldNamed finds the field of a struct by its JSON name, ignoring case as encoding/json does.
func fieldNamed(t reflect.Type, key string) (jsonField, bool) {
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name != "" && strings.EqualFold(name, key) {
			return jsonField{field, name}, true
		}
	}
	return jsonField{}, false
}

// Patch returns the spec with an RFC 7386 merge patch applied: objects merge,
// null deletes, everything else replaces. Keys are matched without regard to
// case, as in ParseSpec.
func (s *Spec) Patch(patch []byte) (*Spec, error) {
	var tree any
	if err := json.Unmarshal(patch, &tree); err != nil {
		return nil, fmt.Errorf("failed to merge patch cluster spec: invalid JSON document: %w", err)
	}
	switch tree.(type) {
	case nil:
		return s, nil
	case map[string]any:
	default:
		return nil, errors.New("failed to merge patch cluster spec: invalid JSON document: not an object")
	}
	next, err := ParseSpec(mustMarshal(mergePatch(jsonTree(s), tree, reflect.TypeFor[Spec]())))
	if err != nil {
		return nil, fmt.Errorf("failed to unmarshal patched cluster spec: %w", err)
	}
	return next, nil
}

// mergePatch applies a merge patch to target, the JSON of a t, which it may modify. Keys are matched without regard
// to case, and the unknown ones of a struct are left out.
func mergePatch(target, patch any, t reflect.Type) any {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	changes, isObject := patch.(map[string]any)
	if !isObject {
		return patch
	}

	object, _ := target.(map[string]any)
	if object == nil {
		object = map[string]any{}
	}
	if t == reflect.TypeFor[map[string]string]() {
		deleteAllSpellings(object, changes)
	}
	for _, key := range SortedKeys(changes) {
		change := changes[key]
		member, known := memberType(t, key)
		if !known {
			continue
		}
		if t.Kind() == reflect.Struct {
			field, _ := fieldNamed(t, key)
			key = field.name
		}

		if change == nil {
			delete(object, key)
		} else {
			object[key] = mergePatch(object[key], change, member)
		}
	}
	return object
}

// deleteAllSpellings removes the parameters that a patch names, in whatever case. Otherwise TimeZone would be stored
// beside the timezone of initdb, and be ignored.
func deleteAllSpellings(parameters, patch map[string]any) {
	named := map[string]bool{}
	for name := range patch {
		named[strings.ToLower(name)] = true
	}
	maps.DeleteFunc(parameters, func(name string, _ any) bool { return named[strings.ToLower(name)] })
}

// MarshalSet returns the indented JSON of the fields that are set and not empty, as printed by
// "stolonctl spec".
func (s *Spec) MarshalSet() ([]byte, error) {
	return marshalFields(s, func(_ specRow, value reflect.Value) bool {
		isEmptyList := value.Kind() == reflect.Slice && value.Len() == 0
		return isSet(value) && !isEmptyList
	})
}

// MarshalEditable is like MarshalSet but keeps empty lists, so that ParseSpec returns an equivalent
// spec: an empty pgHBA admits no user, an unset one every user.
func (s *Spec) MarshalEditable() ([]byte, error) {
	return marshalFields(s, func(_ specRow, value reflect.Value) bool { return isSet(value) })
}

// MarshalSettings returns the indented JSON of the effective settings, as printed by "stolonctl spec
// --defaults". Extensions appear only if they are set, so that the output is otherwise that of 0.17.
func (s *Spec) MarshalSettings() ([]byte, error) {
	set, extensions := s.Settings(), s.extensions()
	return marshalFields(&set, func(row specRow, _ reflect.Value) bool {
		return !row.extension || extensions[row.path] != nil
	})
}

// isSet reports whether a field of a Spec is set. An empty map counts as unset.
func isSet(value reflect.Value) bool {
	if value.Kind() == reflect.Map {
		return value.Len() > 0
	}
	return !value.IsNil()
}

// marshalFields returns an indented JSON object with the selected fields, in their stored order.
func marshalFields[T Spec | Settings](p *T, include func(specRow, reflect.Value) bool) ([]byte, error) {
	var members []string
	for row, value := range fields(p) {
		if !include(row, value) {
			continue
		}
		encoded, err := json.Marshal(value.Interface())
		if err != nil {
			return nil, fmt.Errorf("encode %s: %w", row.path, err)
		}
		members = append(members, fmt.Sprintf("%q:%s", row.path, encoded))
	}

	var out bytes.Buffer
	if err := json.Indent(&out, []byte("{"+strings.Join(members, ",")+"}"), "", "\t"); err != nil {
		return nil, fmt.Errorf("indent the spec: %w", err)
	}
	return out.Bytes(), nil
}
