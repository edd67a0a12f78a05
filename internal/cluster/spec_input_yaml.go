package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

func readYAML(text []byte) (SpecInput, error) {
	if len(text) > maxYAMLBytes {
		return SpecInput{}, fmt.Errorf("%w: it is larger than %d KiB, the limit for YAML", ErrSpecRefused, maxYAMLBytes>>10)
	}

	var document yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(&document); err != nil && !errors.Is(err, io.EOF) {
		return SpecInput{}, describeYAMLError(text, err)
	}
	if len(document.Content) == 0 || document.Content[0].Kind != yaml.MappingNode {
		return SpecInput{}, errors.New(`it is neither a JSON object nor a YAML mapping, such as "initMode: new"`)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return SpecInput{}, errors.New(`it has more than one YAML document; remove the second "---" and what follows`)
	}
	if _, err := expandedSize(document.Content[0], 0); err != nil {
		return SpecInput{}, err
	}

	var walk yamlWalk
	tree, err := walk.value(document.Content[0], "", reflect.TypeFor[Spec]())
	if err != nil {
		return SpecInput{}, err
	}
	return SpecInput{JSON: mustMarshal(tree), keys: walk.keys}, nil
}

var tabIndentation = regexp.MustCompile(`(?m)^ *\t\s*[^\s#]`)

// describeYAMLError names a tab in the indentation, which the parser reports only as an unexpected character.
func describeYAMLError(text []byte, err error) error {
	if at := tabIndentation.FindIndex(text); at != nil {
		return fmt.Errorf("%w; line %d is indented with a tab, where YAML needs spaces",
			err, 1+bytes.Count(text[:at[0]], []byte("\n")))
	}
	return err
}

// expandedSize estimates the size in JSON of a node that is inside depth mappings or sequences. It fails as soon as
// that size or the depth is past its limit, so it ends early for any aliases, also for those that contain themselves.
func expandedSize(node *yaml.Node, depth int) (int, error) {
	node = resolveAlias(node)
	if node.Kind != yaml.ScalarNode && depth == maxSpecDepth {
		return 0, tooDeepError(node.Line)
	}

	size := len(node.Value) + len(`"",`)
	for _, child := range node.Content {
		n, err := expandedSize(child, depth+1)
		if err != nil {
			return 0, err
		}
		if size += n; size > MaxSpecBytes {
			return 0, fmt.Errorf("%w: with the aliases up to line %d expanded, it is larger than %d KiB",
				ErrSpecRefused, child.Line, MaxSpecBytes>>10)
		}
	}
	return size, nil
}

func resolveAlias(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

// yamlWalk converts YAML to JSON, and collects its keys.
type yamlWalk struct{ keys []inputKey }

// value converts a node to the JSON value for the field name of type t. The field decides the type of a
// scalar, so that "work_mem: 4096" and "unix_socket_permissions: 0770" are strings, exactly as written.
// A node that doesn't fit t becomes a value that ParseSpec rejects with the field's name.
func (w *yamlWalk) value(node *yaml.Node, name string, t reflect.Type) (any, error) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch node = resolveAlias(node); node.Kind {
	case yaml.MappingNode:
		object := map[string]any{}
		return object, w.addMembers(object, node, name, t)
	case yaml.SequenceNode:
		return w.list(node, name, t)
	default:
		return yamlScalar(node, t), nil
	}
}

// addMembers adds those members of a mapping that object lacks: first its own, then those that it merges with "<<".
// Node.Decode does the same, but compares each key with every other one.
func (w *yamlWalk) addMembers(object map[string]any, mapping *yaml.Node, name string, t reflect.Type) error {
	if mapping.Kind != yaml.MappingNode {
		return fmt.Errorf(`line %d: "<<" can merge only mappings`, mapping.Line)
	}

	seen := keySet{}
	var merged []*yaml.Node
	for pair := range slices.Chunk(mapping.Content, 2) {
		key := inputKey{parent: name, name: resolveAlias(pair[0]).Value, line: pair[0].Line}
		if err := seen.add(key); err != nil {
			return err
		}

		value := resolveAlias(pair[1])
		_, overridden := object[key.name]
		switch isMerge := pair[0].ShortTag() == "!!merge"; {
		case isMerge && value.Kind == yaml.SequenceNode:
			merged = value.Content
		case isMerge:
			merged = []*yaml.Node{value}
		case !overridden:
			var err error
			if object[key.name], err = w.member(key, value, t); err != nil {
				return err
			}
		}
	}

	for _, other := range merged {
		if err := w.addMembers(object, resolveAlias(other), name, t); err != nil {
			return err
		}
	}
	return nil
}

// member converts a member of the map or struct t. An unknown one is null, because UnknownFields needs only its name.
func (w *yamlWalk) member(key inputKey, value *yaml.Node, t reflect.Type) (any, error) {
	w.keys = append(w.keys, key)
	if field, known := memberType(t, key.name); known {
		return w.value(value, key.name, field)
	}
	return nil, nil
}

func (w *yamlWalk) list(node *yaml.Node, name string, t reflect.Type) ([]any, error) {
	list := []any{}
	if t.Kind() != reflect.Slice {
		return list, nil
	}
	for _, item := range node.Content {
		value, err := w.value(item, name, t.Elem())
		if err != nil {
			return nil, err
		}
		list = append(list, value)
	}
	return list, nil
}

func yamlScalar(node *yaml.Node, t reflect.Type) any {
	var boolean bool
	isJSONScalar := json.Valid([]byte(node.Value)) && !strings.ContainsAny(node.Value, "[{")
	switch {
	case node.ShortTag() == "!!null":
		return nil
	case t.Kind() == reflect.Bool && node.Decode(&boolean) == nil:
		return boolean
	case t.Kind() != reflect.String && isJSONScalar:
		return json.RawMessage(node.Value)
	default:
		return node.Value
	}
}
