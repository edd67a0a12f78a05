package main

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A unitTest is a test that passes without a mutant.
type unitTest struct {
	name     string
	duration time.Duration
	reached  map[int]bool // the mutants that would make a difference to it
	slow     bool         // it takes much longer than most
	subtests []unitTest   // only of a slow test
}

// runUnitTests runs the tests of a package that match the pattern and reach the mutant.
func (r *runner) runUnitTests(ctx context.Context, m mutant, pkg, pattern string, buildFlags ...string) outcome {
	p := r.program(ctx, pkg, append(buildFlags, "-overlay", r.overlay), func(p *program) error {
		if r.quick {
			return nil // profiling would take longer than the few mutants
		}
		return p.profileTests(ctx, pattern)
	})
	switch {
	case p.err != nil || p.path == "":
		return outcome{err: p.err}
	case r.quick:
		return outcome{killedBy: p.findFailure(ctx, m, pattern, time.Minute)}
	}

	// Most mutants are killed by a test that takes milliseconds, so those come first.
	var fast []string
	for _, test := range p.tests {
		if test.reached[m.id] && !test.slow {
			fast = append(fast, test.name)
		}
	}
	if len(fast) > 0 {
		if failure := p.findFailure(ctx, m, anyOf(fast...), time.Minute); failure != "" {
			return outcome{killedBy: failure}
		}
	}

	for _, test := range p.tests {
		if test.reached[m.id] && test.slow {
			// A timeout kills the mutant too.
			if failure := p.findFailure(ctx, m, test.pattern(m), 20*time.Second+10*test.duration); failure != "" {
				return outcome{killedBy: failure}
			}
		}
	}
	return outcome{}
}

// pattern returns the value of -test.run for the subtests that reach the mutant, or for the whole test.
func (t unitTest) pattern(m mutant) string {
	var subtests []string
	for _, subtest := range t.subtests {
		if subtest.reached[m.id] {
			subtests = append(subtests, subtest.name)
		}
	}
	if len(subtests) == 0 {
		return anyOf(t.name)
	}
	return anyOf(t.name) + "/" + anyOf(subtests...)
}

// anyOf returns a pattern that matches exactly the names.
func anyOf(names ...string) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, regexp.QuoteMeta(name))
	}
	return "^(" + strings.Join(quoted, "|") + ")$"
}

var failureLine = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)|^panic: (test timed out|.*)|^fatal error: (.*)`)

// findFailure runs tests with the mutant and returns the first one that fails, or "".
func (p *program) findFailure(ctx context.Context, m mutant, pattern string, timeout time.Duration) string {
	// The flags have the form that go test uses, because the tests of stolonctl see them as arguments.
	out, err := p.runMutant(ctx, m,
		"-test.run="+pattern, "-test.cpu=1", "-test.failfast", "-test.timeout="+timeout.String())
	if err == nil {
		return ""
	}

	failure := ""
	for _, match := range failureLine.FindAllStringSubmatch(out, -1) {
		name := strings.Join(match[1:], "")
		if failure != "" && !strings.HasPrefix(name, failure+"/") {
			break
		}
		failure = name // a subtest is printed after its parent
	}
	return path.Base(p.pkg) + " " + failure
}

var (
	testName      = regexp.MustCompile(`(?m)^(Test|Fuzz|Example)\w*$`)
	passedSubtest = regexp.MustCompile(`(?m)^    --- PASS: [^/]*/([^/\s]+) `)
)

// profileTests runs each test without a mutant, and keeps those that reach any, the fastest first.
func (p *program) profileTests(ctx context.Context, pattern string) error {
	list, err := command(ctx, p.pkg, nil, p.path, "-test.list", pattern)
	if err != nil {
		return fmt.Errorf("list the tests of %s: %w\n%s", p.pkg, err, list)
	}

	outputs := map[string]string{}
	for _, name := range testName.FindAllString(list, -1) {
		test, out, err := p.profileTest(ctx, name, anyOf(name))
		if err != nil {
			return err
		}
		if len(test.reached) > 0 {
			p.tests = append(p.tests, test)
			outputs[name] = out
		}
	}
	slices.SortFunc(p.tests, func(a, b unitTest) int { return cmp.Compare(a.duration, b.duration) })

	for i := range p.tests {
		test := &p.tests[i]
		test.slow = test.duration > 5*p.tests[len(p.tests)/2].duration
		if !test.slow || strings.HasPrefix(test.name, "Fuzz") { // a corpus has too many entries
			continue
		}
		for _, match := range passedSubtest.FindAllStringSubmatch(outputs[test.name], -1) {
			subtest, _, err := p.profileTest(ctx, match[1], anyOf(test.name)+"/"+anyOf(match[1]))
			if err != nil {
				return err
			}
			test.subtests = append(test.subtests, subtest)
		}
	}
	return nil
}

func (p *program) profileTest(ctx context.Context, name, pattern string) (test unitTest, out string, err error) {
	start := time.Now()
	reached, out, err := p.runUnmutated(ctx, "-test.run="+pattern, "-test.cpu=1", "-test.v")
	if err != nil {
		return unitTest{}, "", fmt.Errorf("%s of %s fails without a mutant: %w\n%s", name, p.pkg, err, out)
	}
	return unitTest{name: name, duration: time.Since(start), reached: reached}, out, nil
}

// listDependents returns for each package those whose tests import it, directly or not. The ones
// with the fewest dependencies come first: they are the closest to it, and build fastest.
func listDependents(ctx context.Context) (map[string][]string, error) {
	out, err := command(ctx, ".", nil, "go", "list", "-test", "-f", `{{.ImportPath}}{{range .Deps}} {{.}}{{end}}`,
		"./cmd/...", "./internal/...")
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, out)
	}

	var binaries [][]string // each is a test binary followed by its dependencies
	for line := range strings.Lines(out) {
		if fields := strings.Fields(line); len(fields) > 0 && strings.HasSuffix(fields[0], ".test") {
			binaries = append(binaries, fields)
		}
	}
	slices.SortStableFunc(binaries, func(a, b []string) int { return cmp.Compare(len(a), len(b)) })

	dependents := map[string][]string{}
	for _, fields := range binaries {
		tested := "./" + strings.TrimPrefix(strings.TrimSuffix(fields[0], ".test"), modulePrefix)
		for _, importPath := range fields[1:] {
			dir, ok := strings.CutPrefix(importPath, modulePrefix)
			if pkg := "./" + dir; ok && pkg != tested && !slices.Contains(dependents[pkg], tested) {
				dependents[pkg] = append(dependents[pkg], tested)
			}
		}
	}
	return dependents, nil
}
