package cluster

import (
	"fmt"
	"strings"
)

// CheckNearMisses returns an error for the first unknown field of a spec or a patch that is almost certainly meant to
// be a known one. Ignoring it would leave the cluster without a setting on which its operator relies.
//
// This is much stricter than NearestField, because the specs of 0.17's forks have fields of their own.
func CheckNearMisses(input []byte) error {
	for _, path := range UnknownFields(input) {
		if meant := nearMiss(path); meant != "" {
			return fmt.Errorf("unknown field %s; did you mean %s?", Printable(path), meant)
		}
	}
	return nil
}

// nearMiss returns the field whose name is the last element of path, at any level, except for case, separators and a
// typing error. It returns "" if there is none.
func nearMiss(path string) string {
	isSeparator := func(r rune) bool { return r == '_' || r == '-' || r == ' ' }
	name := strings.Join(strings.FieldsFunc(strings.ToLower(lastElement(path)), isSeparator), "")
	tolerance := 2 // two swapped letters count twice
	if len(name) < 5 {
		tolerance = 1
	}

	meant, least := "", tolerance+1
	for _, row := range specTable {
		candidate := lastElement(row.path)
		if len(name) > len(candidate)+tolerance || len(candidate) > len(name)+tolerance {
			continue
		}
		if distance := editDistance(name, strings.ToLower(candidate), least); distance < least {
			meant, least = row.path, distance
		}
	}
	return meant
}
