package status

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// unescapedInJSON matches the characters that encoding/json doesn't escape, but YAML requires escaped.
var unescapedInJSON = regexp.MustCompile(`[\x{7f}-\x{9f}\x{feff}\x{fffe}\x{ffff}]`)

// YAML returns the status as YAML, with the names and the order of its JSON.
func YAML(st Status) (string, error) {
	data, err := json.Marshal(st)
	if err != nil {
		return "", fmt.Errorf("encode the report: %w", err)
	}
	escaped := unescapedInJSON.ReplaceAllStringFunc(string(data), func(c string) string {
		return fmt.Sprintf(`\u%04x`, []rune(c)[0])
	})

	var document yaml.Node
	if err := yaml.Unmarshal([]byte(escaped), &document); err != nil {
		return "", fmt.Errorf("convert the report to YAML: %w", err)
	}
	useBlockStyle(&document)

	var out strings.Builder
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(&document); err != nil {
		return "", fmt.Errorf("encode the report as YAML: %w", err)
	}
	err = encoder.Close()
	return out.String(), err
}

// useBlockStyle removes the braces and the quotes around keys. Values stay quoted, so that no parser
// reads a keeper named "no" as a boolean.
func useBlockStyle(node *yaml.Node) {
	for i, child := range node.Content {
		isKey := node.Kind == yaml.MappingNode && i%2 == 0
		if isKey || child.Kind != yaml.ScalarNode {
			child.Style = 0
		}
		useBlockStyle(child)
	}
}
