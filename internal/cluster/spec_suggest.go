package cluster

import (
	"slices"
	"strings"
)

// NearestField returns the path of the field that the path of an unknown one most likely stands for: a
// similar name, or the same name at another level. It returns "" if no field is similar.
func NearestField(path string) string {
	const maxLength = 200 // far more than any field's; the comparisons take time in proportion to the length
	if len(path) > maxLength {
		return ""
	}
	path = strings.ToLower(path)
	name := lastElement(path)

	nearest, least := "", len(name)/3+1
	for _, row := range specTable {
		candidate := strings.ToLower(row.path)
		distance := min(editDistance(path, candidate, least), 1+editDistance(name, lastElement(candidate), least))
		if distance < least {
			nearest, least = row.path, distance
		}
	}
	return nearest
}

func lastElement(path string) string { return path[strings.LastIndex(path, ".")+1:] }

// editDistance returns the Levenshtein distance of two strings, in bytes, or limit as soon as it can't be less.
func editDistance(a, b string, limit int) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			substitution := diagonal
			if a[i] != b[j] {
				substitution++
			}
			diagonal = row[j+1]
			row[j+1] = min(substitution, row[j]+1, row[j+1]+1)
		}
		if slices.Min(row) >= limit {
			return limit
		}
	}
	return row[len(b)]
}
