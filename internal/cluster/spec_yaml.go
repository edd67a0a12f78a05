package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"
)

// SpecJSON returns a spec or a patch, which a user has written in JSON or YAML, as JSON.
//
// Text that starts with a brace is JSON. Read as YAML, JSON whose quotes a shell has removed would be
// valid, and would have only unknown fields.
//
// In both formats, numbers and booleans in pgParameters become strings, which is how they are stored.
func SpecJSON(text []byte) ([]byte, error) {
	trimmed := bytes.TrimSpace(text)
	if len(trimmed) == 0 || trimmed[0] == '{' || json.Valid(trimmed) {
		return quoteParameters(text), nil
	}

	var document yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(&document); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(document.Content) == 0 || document.Content[0].Kind != yaml.MappingNode {
		return nil, errors.New(`it is neither a JSON object nor a YAML mapping, such as "initMode: new"`)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New(`it has more than one YAML document; remove the second "---" and what follows`)
	}

	tree, err := yamlValue(document.Content[0], reflect.TypeFor[Spec]())
	if err != nil {
		return nil, err
	}
	return json.Marshal(tree)
}

// quoteParameters turns the numbers and booleans in the pgParameters of a JSON spec into strings, exactly as written.
// Invalid text is returned unchanged, for ParseSpec to reject.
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
		spec[key], _ = json.Marshal(parameters) // all values are valid JSON
		text, _ = json.Marshal(spec)
	}
	return text
}

// yamlValue converts a node to the JSON value for a field of type t. The field decides the type of a
// scalar, so that "work_mem: 4096" and "unix_socket_permissions: 0770" are strings, exactly as written.
// A node that doesn't fit t becomes a value that ParseSpec rejects with the field's name.
func yamlValue(node *yaml.Node, t reflect.Type) (any, error) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch node.Kind {
	case yaml.AliasNode:
		return yamlValue(node.Alias, t)
	case yaml.MappingNode:
		return yamlObject(node, t)
	case yaml.SequenceNode:
		return yamlList(node, t)
	default:
		return yamlScalar(node, t), nil
	}
}

func yamlObject(node *yaml.Node, t reflect.Type) (map[string]any, error) {
	var members map[string]yaml.Node
	if err := node.Decode(&members); err != nil {
		return nil, err
	}

	object := map[string]any{}
	for _, key := range SortedKeys(members) {
		object[key] = nil // UnknownFields needs only the name
		if field, known := memberType(t, key); known {
			member := members[key]
			var err error
			if object[key], err = yamlValue(&member, field); err != nil {
				return nil, err
			}
		}
	}
	return object, nil
}

func yamlList(node *yaml.Node, t reflect.Type) ([]any, error) {
	list := []any{}
	if t.Kind() != reflect.Slice {
		return list, nil
	}
	for i, item := range node.Content {
		value, err := yamlValue(item, t.Elem())
		if err != nil {
			return nil, fmt.Errorf("item %d: %w", i+1, err)
		}
		list = append(list, value)
	}
	return list, nil
}

func yamlScalar(node *yaml.Node, t reflect.Type) any {
	var boolean bool
	switch {
	case node.ShortTag() == "!!null":
		return nil
	case t.Kind() == reflect.Bool && node.Decode(&boolean) == nil:
		return boolean
	case t.Kind() != reflect.String && json.Valid([]byte(node.Value)):
		return json.RawMessage(node.Value)
	default:
		return node.Value
	}
}
