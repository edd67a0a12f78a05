package conf

import (
	"slices"

	"stolon/internal/cluster"
)

// identHeader is the first line of a pg_ident.conf that a keeper has written.
const identHeader = "# Written by stolon-keeper; use pgIdent in the cluster specification."

// Ident says what happens to pg_ident.conf. The zero value leaves the file as it is.
type Ident struct {
	// Text replaces the file, unless it is empty.
	Text string
	// Restore puts back the file that Text has first replaced.
	Restore bool
}

// PatternErrors has PostgreSQL's error for each regular expression that it was asked to compile, or "" for a valid
// one. It is never modified, only replaced.
type PatternErrors map[string]string

// Unchecked returns the regular expressions in the lines of pgIdent that PostgreSQL has yet to compile.
func (e PatternErrors) Unchecked(lines []string) []string {
	var patterns []string
	for _, line := range lines {
		patterns = append(patterns, cluster.IdentPatterns(line)...)
	}
	return slices.DeleteFunc(patterns, func(pattern string) bool {
		_, checked := e[pattern]
		return checked
	})
}

// FirstInvalid returns the first line of pgIdent that PostgreSQL rejects, and the reason, which is "" if there is none.
func (e PatternErrors) FirstInvalid(lines []string) (line, reason string) {
	for _, line := range lines {
		for _, pattern := range cluster.IdentPatterns(line) {
			if e[pattern] != "" {
				return line, e[pattern]
			}
		}
	}
	return "", ""
}

// ident returns the change of pg_ident.conf. With one invalid line PostgreSQL ignores the whole file, so a line is
// omitted once it is known to be invalid. Mappings only grant, so the others admit nobody whom the user didn't want to
// admit. The file stays as it is if a program of 0.17 has dropped pgIdent from the cluster data.
func (r Renderer) ident() Ident {
	lines := r.DB.Spec.PGIdent
	if lines == nil {
		return Ident{Restore: r.DB.Spec.PGIdentRemoved}
	}
	valid := slices.DeleteFunc(slices.Clone(lines), func(line string) bool {
		_, reason := r.IdentErrors.FirstInvalid([]string{line})
		return reason != ""
	})
	return Ident{Text: identHeader + "\n" + joinLines(valid)}
}
