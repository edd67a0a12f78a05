package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const (
	listDir      = "tests/mutants/list"
	modulePrefix = "stolon/"
)

// A mutant is one small, wrong change to a function.
type mutant struct {
	id       int    // from 1
	location string // file and line, in the code or in a list
	file     string // that it changes, relative to the repository
	function string
	rule     string // that it breaks
	// old is the text that new replaces. For a generated mutant new is an operator: always, never or bound.
	old, new string

	quick      bool   // -quick runs it
	equivalent string // why no test can kill it; "" if one must

	// annotation is set for a line of a list that only marks a generated mutant.
	annotation bool
	// These are set for a generated mutant: the offsets of its condition, and for a bound the
	// condition under which both sides are equal.
	start, end int
	boundary   string
}

func (m mutant) String() string {
	return fmt.Sprintf("%s: %s, %s: %s => %s", m.location, m.function, m.rule, m.old, m.new)
}

func (m mutant) isGenerated() bool { return m.end > 0 }

// loadMutants returns the generated and the listed mutants.
func loadMutants(ctx context.Context) ([]mutant, error) {
	packages, err := findPurePackages(ctx)
	if err != nil {
		return nil, err
	}
	generated, err := generateMutants(packages)
	if err != nil {
		return nil, err
	}
	listed, err := readLists(packages)
	if err != nil {
		return nil, err
	}

	all, err := merge(listed, generated)
	for i := range all {
		all[i].id = i + 1
	}
	return all, err
}

// merge applies the annotations to the generated mutants, and appends the other listed ones.
func merge(listed, generated []mutant) ([]mutant, error) {
	all := slices.Clone(generated)
	key := func(m mutant) [4]string { return [4]string{m.file, m.function, m.old, m.new} }

	var stale []error
	for _, l := range listed {
		if !l.annotation {
			all = append(all, l)
			continue
		}
		i := slices.IndexFunc(generated, func(m mutant) bool { return key(m) == key(l) })
		if i < 0 {
			stale = append(stale, fmt.Errorf("%s: %s has no mutant \"%s: %s\"", l.location, l.function, l.new, l.old))
			continue
		}
		all[i].quick, all[i].equivalent = l.quick, l.equivalent
	}
	return all, staleError(stale)
}

// staleError combines the errors of listed mutants that don't match the code. It returns nil for none.
func staleError(errs []error) error {
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("the code has changed; update %s:\n%w", listDir, errors.Join(errs...))
}

func readLists(purePackages []string) ([]mutant, error) {
	names, err := filepath.Glob(filepath.Join(listDir, "*.txt"))
	if err != nil {
		return nil, err
	}

	var all []mutant
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		mutants, err := parseList(filepath.Base(name), string(text), purePackages)
		if err != nil {
			return nil, err
		}
		all = append(all, mutants...)
	}
	return all, nil
}

// parseList parses a list. Each indented line is a mutant. The others say which function the
// following mutants change, and which rule they break:
//
//	# a comment
//	@ FILE FUNCTION
//	the rule
//		old text => new text
//		old text =>
//		always: condition
//		never: condition
//		condition                       (both)
//		quick: old text => new text     (-quick runs it)
//		= why the previous mutant is equivalent
//
// The conditions of pure packages are mutated without being listed. There, a line with always,
// never or bound only marks that mutant as quick or equivalent. "#2" after a condition selects its
// second occurrence in the function.
func parseList(name, text string, purePackages []string) ([]mutant, error) {
	var mutants []mutant
	var section mutant
	for i, raw := range strings.Split(text, "\n") {
		switch line := strings.TrimSpace(raw); {
		case line == "", line[0] == '#':
		case line[0] == '@':
			file, function, _ := strings.Cut(strings.TrimSpace(line[1:]), " ")
			section = mutant{file: file, function: function}
		case !strings.HasPrefix(raw, "\t"):
			section.rule = line
		case line[0] == '=' && len(mutants) > 0:
			mutants[len(mutants)-1].equivalent = strings.TrimSpace(line[1:])
		default:
			section.location = fmt.Sprintf("%s:%d", name, i+1)
			parsed, err := parseMutant(section, line, slices.Contains(purePackages, path.Dir(section.file)))
			if err != nil {
				return nil, err
			}
			mutants = append(mutants, parsed...)
		}
	}
	return mutants, nil
}

// parseMutant completes m from an indented line, which may stand for two mutants.
func parseMutant(m mutant, line string, inPurePackage bool) ([]mutant, error) {
	line, m.quick = strings.CutPrefix(line, "quick: ")
	if inPurePackage && !strings.Contains(line, "=>") {
		m.annotation = true
		operator, condition, _ := strings.Cut(line, ": ")
		m.old, m.new = condition, operator
		return []mutant{m}, nil
	}

	line, onlyAlways := strings.CutPrefix(line, always+": ")
	line, onlyNever := strings.CutPrefix(line, never+": ")
	before, after, isReplacement := strings.Cut(line, "=>")
	m.old, m.new = strings.TrimSpace(before), strings.TrimSpace(after)
	if m.old == "" || m.function == "" || m.rule == "" {
		return nil, fmt.Errorf(`%s: want "old text => new text" or a condition, below a function and a rule`, m.location)
	}
	if isReplacement {
		return []mutant{m}, nil
	}

	var mutants []mutant
	if !onlyNever {
		m.new = "(" + m.old + " || true)"
		mutants = append(mutants, m)
	}
	if !onlyAlways {
		m.new = "(" + m.old + " && false)"
		mutants = append(mutants, m)
	}
	return mutants, nil
}
