package cluster

import (
	"cmp"
	"slices"
)

// SortedKeys returns the keys of m in order. Use it wherever the iteration order could affect a result.
func SortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	if len(m) == 0 {
		return nil
	}
	keys := make([]K, 0, len(m))
	for key := range m {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

// SameSet reports whether a and b hold the same elements in any order; nil is
// an empty list.
func SameSet[T cmp.Ordered](a, b []T) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// Intersect returns the elements of a that are in b, in the order of a. It is
// never nil.
func Intersect[T comparable](a, b []T) []T {
	out := []T{}
	for _, v := range a {
		if slices.Contains(b, v) {
			out = append(out, v)
		}
	}
	return out
}
