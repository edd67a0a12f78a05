package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// A protection is a group of settings that protects a cluster's data or restricts access to it. Omitting something
// never lowers a protection, so a replacement of the spec that doesn't mention the group keeps it.
type protection struct {
	// field is the top-level field that stands for the group. Its companions are kept with it, unless they are given.
	field      string
	companions []string
	// parameter stands for a group of pgParameters in the same way. Its companions are those that begin with prefix.
	parameter, prefix string
}

var protections = []protection{
	{field: "synchronousReplication", companions: []string{"minSynchronousStandbys", "maxSynchronousStandbys"}},
	{field: "syncLogicalSlots", companions: []string{"syncLogicalSlotsOnDemand"}},
	{field: "directClients"},
	{field: "keepers"},
	{field: "pgHBA"},
	{field: "defaultSUReplAccessMode"},
	{parameter: "ssl", prefix: "ssl_"},
	{parameter: "password_encryption"},
	{parameter: "archive_mode", prefix: "archive_"},
}

// Replace returns the spec in input, with those protections of s that input doesn't mention, and a sentence about each
// of them. A null mentions a setting, and so removes it.
func (s *Spec) Replace(input []byte) (_ *Spec, notices []string, _ error) {
	next, err := ParseSpec(input)
	if err != nil {
		return nil, nil, err
	}
	mentioned, err := mentionedIn(input)
	if err != nil {
		return nil, nil, err
	}
	maps.DeleteFunc(next.PGParameters, func(name, _ string) bool { return mentioned.nullParameters[name] })

	for _, p := range protections {
		if kept := p.keepFields(s, next, mentioned); len(kept) > 0 {
			notices = append(notices, keptNotice(kept, nulls(kept)))
		}
		if kept := p.keepParameters(s, next, mentioned); len(kept) > 0 {
			notices = append(notices, keptNotice(kept, map[string]any{"pgParameters": nulls(kept)}))
		}
	}
	return next, notices, nil
}

// mentions has the settings that a user has written, including those that are null.
type mentions struct {
	fields         []string
	parameters     map[string]bool // in lower case
	nullParameters map[string]bool // as written
}

func mentionedIn(input []byte) (mentions, error) {
	var object map[string]json.RawMessage
	if err := json.Unmarshal(input, &object); err != nil {
		return mentions{}, err
	}
	var spec struct{ PGParameters map[string]*string }
	if err := json.Unmarshal(input, &spec); err != nil {
		return mentions{}, err
	}

	m := mentions{fields: SortedKeys(object), parameters: map[string]bool{}, nullParameters: map[string]bool{}}
	for name, value := range spec.PGParameters {
		m.parameters[strings.ToLower(name)] = true
		m.nullParameters[name] = value == nil
	}
	return m, nil
}

func (m mentions) hasField(path string) bool {
	return slices.ContainsFunc(m.fields, func(field string) bool { return strings.EqualFold(field, path) })
}

// keepFields copies the group's fields from old to next, unless the group is mentioned, and returns their names.
func (p protection) keepFields(old, next *Spec, mentioned mentions) (kept []string) {
	if p.field == "" || mentioned.hasField(p.field) {
		return nil
	}

	from, to := reflect.ValueOf(old).Elem(), reflect.ValueOf(next).Elem()
	for i, row := range topLevelRows {
		isMember := row.path == p.field || slices.Contains(p.companions, row.path)
		if isMember && isSet(from.Field(i)) && !mentioned.hasField(row.path) {
			to.Field(i).Set(from.Field(i))
			kept = append(kept, row.path)
		}
	}
	return kept
}

// keepParameters is like keepFields, for the group's pgParameters.
func (p protection) keepParameters(old, next *Spec, mentioned mentions) (kept []string) {
	if p.parameter == "" || mentioned.parameters[p.parameter] {
		return nil
	}

	for _, name := range SortedKeys(old.PGParameters) {
		lower := strings.ToLower(name)
		isMember := lower == p.parameter || (p.prefix != "" && strings.HasPrefix(lower, p.prefix))
		if !isMember || mentioned.parameters[lower] {
			continue
		}
		if next.PGParameters == nil {
			next.PGParameters = map[string]string{}
		}
		next.PGParameters[name] = old.PGParameters[name]
		kept = append(kept, name)
	}
	return kept
}

// nulls returns the merge patch that removes these keys.
func nulls(keys []string) map[string]any {
	patch := map[string]any{}
	for _, key := range keys {
		patch[key] = nil
	}
	return patch
}

func keptNotice(kept []string, removal map[string]any) string {
	return fmt.Sprintf("Kept, although the new spec omits it: %s. To remove it: stolonctl update --patch '%s'",
		strings.Join(kept, ", "), mustMarshal(removal))
}
