package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Difference is a field in which two values differ. Removed and Added hold JSON. For a list they
// hold the elements that only one side has, or all elements if only the order differs.
type Difference struct {
	Path           string // such as pgParameters.work_mem
	Removed, Added []string
}

// Diff returns the fields in which next differs from s.
func (s *Spec) Diff(next *Spec) []Difference { return Diff(s, next) }

// Diff returns the fields in which the JSON of b differs from that of a.
func Diff(a, b any) []Difference { return appendDifferences(nil, "", jsonTree(a), jsonTree(b)) }

// Changes summarizes the differences between two settings for the history, one string per field,
// such as "failInterval 20s -> 5s". Fields that may contain secrets are named without their values.
func (s Settings) Changes(next Settings) []string {
	var changes []string
	before, after := reflect.ValueOf(s), reflect.ValueOf(next)
	for i, row := range topLevelRows {
		a, b := before.Field(i).Interface(), after.Field(i).Interface()
		switch {
		case reflect.DeepEqual(a, b):
		case before.Field(i).Kind() == reflect.Map:
			for _, d := range Diff(a, b) {
				if d.Path != "" {
					changes = append(changes, row.path+"."+d.Path)
				}
			}
		case row.defaultValue == nil: // lists and objects
			changes = append(changes, row.path)
		default:
			changes = append(changes, fmt.Sprintf("%s %v -> %v", row.path, a, b))
		}
	}
	return changes
}

// jsonTree returns v in the generic representation of encoding/json.
func jsonTree(v any) any {
	var out any
	if err := json.Unmarshal(mustMarshal(v), &out); err != nil {
		panic("cluster: decode a value: " + err.Error())
	}
	return out
}

func appendDifferences(out []Difference, path string, a, b any) []Difference {
	if reflect.DeepEqual(a, b) {
		return out
	}

	before, wasObject := asObject(a)
	after, isObject := asObject(b)
	members := map[string]any{}
	maps.Copy(members, before)
	maps.Copy(members, after)
	if wasObject && isObject && len(members) > 0 {
		for _, key := range SortedKeys(members) {
			out = appendDifferences(out, strings.TrimPrefix(path+"."+key, "."), before[key], after[key])
		}
		return out
	}

	d := Difference{Path: path, Removed: elements(a), Added: elements(b)}
	removed, added := exceptAll(d.Removed, d.Added), exceptAll(d.Added, d.Removed)
	if len(removed)+len(added) > 0 {
		d.Removed, d.Added = removed, added
	}
	return append(out, d)
}

// exceptAll returns the elements of list that others lacks, in their order.
func exceptAll(list, others []string) []string {
	sorted := slices.Sorted(slices.Values(others))
	return slices.DeleteFunc(slices.Clone(list), func(v string) bool {
		_, found := slices.BinarySearch(sorted, v)
		return found
	})
}

// asObject returns the members of a JSON object. Null counts as an empty object.
func asObject(v any) (map[string]any, bool) {
	members, ok := v.(map[string]any)
	return members, ok || v == nil
}

// elements returns the JSON of a value, or of each element of a list. It returns nil for null.
func elements(v any) []string {
	list, isList := v.([]any)
	switch {
	case v == nil:
		return nil
	case !isList || len(list) == 0:
		list = []any{v}
	}
	var out []string
	for _, e := range list {
		var b strings.Builder
		encoder := json.NewEncoder(&b)
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(e); err != nil {
			panic("cluster: encode a value: " + err.Error())
		}
		out = append(out, strings.TrimSpace(b.String()))
	}
	return out
}
