package cluster

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
)

// schema is the subset of JSON Schema that a Spec needs.
type schema struct {
	Schema      string          `json:"$schema,omitempty"`
	Title       string          `json:"title,omitempty"`
	Description string          `json:"description,omitempty"`
	Type        string          `json:"type,omitempty"`
	AnyOf       []schema        `json:"anyOf,omitempty"`
	Enum        []string        `json:"enum,omitempty"`
	Pattern     string          `json:"pattern,omitempty"`
	Minimum     *uint64         `json:"minimum,omitempty"`
	Maximum     *uint64         `json:"maximum,omitempty"`
	Default     json.RawMessage `json:"default,omitempty"`
	Items       *schema         `json:"items,omitempty"`
	Required    []string        `json:"required,omitempty"`
	// Properties by name; AdditionalProperties is false or a schema, nil where any are allowed.
	Properties           map[string]schema `json:"properties,omitempty"`
	AdditionalProperties any               `json:"additionalProperties,omitempty"`
}

// SpecField documents a field of a Spec.
type SpecField struct {
	Path        string // such as newConfig.locale
	Type        string // with its range, such as "whole number from 1 to 10000"
	Default     string // as JSON; "" for none
	Description string
	Effect      string // a sentence on when a change takes effect

	schema schema
}

// SpecFields returns all fields of a Spec in their stored order, each object followed by its members.
func SpecFields() []SpecField {
	var out []SpecField
	for _, row := range specTable {
		f := SpecField{Path: row.path, Description: row.description, Effect: row.effect.String()}
		f.Type, f.schema = row.describeType()
		f.schema.Description = f.Description + " " + f.Effect
		if row.defaultValue != nil {
			f.schema.Default = mustMarshal(row.defaultValue)
			f.Default = string(f.schema.Default)
		}
		out = append(out, f)
	}
	return out
}

// describeType returns the type of the field as text and as a JSON schema.
func (row specRow) describeType() (string, schema) {
	if row.enum != nil {
		return "one of " + strings.Join(row.enum, ", "), schema{Type: "string", Enum: row.enum}
	}

	switch r := row.bounds.(type) {
	case durationRange:
		const pattern = `^([0-9]+(\.[0-9]*)?(ns|us|µs|ms|s|m|h))+$|^0$`
		return `duration such as "1m30s", ` + r.String(), schema{Type: "string", Pattern: pattern}
	case integerRange:
		return "whole number " + r.String(), schema{Type: "integer", Minimum: &r.min, Maximum: &r.max}
	}

	switch row.goType().Kind() {
	case reflect.Bool:
		return "true or false", schema{Type: "boolean"}
	case reflect.Slice:
		return "list of strings", schema{Type: "array", Items: &schema{Type: "string"}}
	case reflect.Map:
		if row.goType().Elem().Kind() == reflect.Struct {
			return "object of objects by uid", schema{Type: "object"}
		}
		value := schema{AnyOf: []schema{{Type: "string"}, {Type: "number"}, {Type: "boolean"}}} // see SpecInput
		return "object of strings by name", schema{Type: "object", AdditionalProperties: value}
	case reflect.Struct:
		return "object", schema{Type: "object", AdditionalProperties: false}
	default:
		return "string", schema{Type: "string"}
	}
}

// goType returns the type of the field in Spec, without a pointer.
func (row specRow) goType() reflect.Type {
	t := reflect.TypeFor[Spec]()
	for name := range strings.SplitSeq(row.path, ".") {
		t, _ = memberType(t, name)
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
	}
	return t
}

// SpecSchema returns the JSON schema of a Spec, for editors and other programs.
func SpecSchema() []byte {
	root := schema{
		Schema: "https://json-schema.org/draft/2020-12/schema", Title: "stolon cluster specification",
		Type: "object", Required: []string{"initMode"}, AdditionalProperties: false,
	}
	root.Properties = properties(SpecFields(), "")
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(root); err != nil {
		panic("cluster: encode the schema: " + err.Error())
	}
	return b.Bytes()
}

// properties returns the schemas of the fields directly below prefix.
func properties(all []SpecField, prefix string) map[string]schema {
	var out map[string]schema
	for _, f := range all {
		name, below := strings.CutPrefix(f.Path, prefix)
		if !below || strings.Contains(name, ".") {
			continue
		}
		s := f.schema
		s.Properties = properties(all, f.Path+".")
		if members := properties(all, f.Path+".UID."); members != nil {
			s.AdditionalProperties = schema{Type: "object", Properties: members, AdditionalProperties: false}
		}
		if out == nil {
			out = map[string]schema{}
		}
		out[name] = s
	}
	return out
}
