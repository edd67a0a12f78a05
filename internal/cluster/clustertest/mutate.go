package clustertest

import (
	"encoding/json"
	"strings"

	"stolon/internal/cluster"
)

// A Mutation is a JSON document with one value changed.
type Mutation struct {
	Path string // of the place, such as dbs.db1.spec.role
	JSON []byte // the document with it
}

// A place is a value in the document, with the functions that replace it.
type place struct {
	path   string
	value  any
	set    func(any)
	drop   func()       // nil in a list
	rename func(string) // nil in a list
}

// Mutate returns the document with the n-th place changed in the way that how picks:
// emptied, removed, renamed, made huge, or replaced by the value of
// another place. It reports false for a document that isn't JSON.
func Mutate(document []byte, n, how, other int) (Mutation, bool) {
	var tree any
	if json.Unmarshal(document, &tree) != nil {
		return Mutation{}, false
	}
	var all []place
	collect(tree, "", func(v any) { tree = v }, &all)
	if len(all) == 0 {
		return Mutation{}, false
	}
	at, from := all[mod(n, len(all))], all[mod(other, len(all))]
	switch mod(how, 7) {
	case 0:
		at.set(empty(at.value))
	case 1:
		at.set(nil)
	case 2:
		at.set(huge(at.value))
	case 3:
		at.set(from.value)
	case 4:
		if at.drop != nil {
			at.drop()
		}
	case 5:
		if at.rename != nil {
			at.rename("renamed")
		}
	case 6:
		if at.rename != nil { // under a second key
			at.rename("")
		}
	}
	out, err := json.Marshal(tree)
	if err != nil {
		return Mutation{}, false // a value was placed into itself
	}
	return Mutation{Path: strings.TrimPrefix(at.path, "."), JSON: out}, true
}

func mod(n, m int) int { return int(uint(n) % uint(m)) }

func collect(v any, path string, set func(any), all *[]place) {
	switch v := v.(type) {
	case map[string]any:
		for _, key := range cluster.SortedKeys(v) {
			*all = append(*all, place{
				path: path + "." + key, value: v[key],
				set:  func(to any) { v[key] = to },
				drop: func() { delete(v, key) },
				rename: func(to string) {
					value := v[key]
					if to == "" {
						to = key + "2"
					} else {
						delete(v, key)
					}
					v[to] = value
				},
			})
			collect(v[key], path+"."+key, func(to any) { v[key] = to }, all)
		}
	case []any:
		for i := range v {
			*all = append(*all, place{path: path + ".[]", value: v[i], set: func(to any) { v[i] = to }})
			collect(v[i], path+".[]", func(to any) { v[i] = to }, all)
		}
	}
}

func empty(v any) any {
	switch v.(type) {
	case string:
		return ""
	case float64:
		return 0
	case bool:
		return false
	case []any:
		return []any{}
	}
	return map[string]any{}
}

func huge(v any) any {
	switch v := v.(type) {
	case string:
		return v + strings.Repeat("x", 70000)
	case float64:
		return json.Number("9223372036854775807")
	case bool:
		return !v
	case []any:
		for len(v) < 5000 {
			v = append(v, "x")
		}
		return v
	}
	return v
}
