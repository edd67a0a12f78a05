package main

import (
	"slices"
	"strings"
	"testing"
)

const source = `package p

func f(a, b int) bool { return a < b }

func (t *T) g(a int, b ...int) bool { return a < b[0] }

func (t *T) h() { t.f(1) }
`

func TestAMutantIsACopyOfItsFunction(t *testing.T) {
	mutants, err := parse("l.txt", []byte("@ p.go g\nthe rule\n\ta < b => a <= b\n\t= why\n@ p.go h\nanother\n\tquick: t.f(1) =>\n"))
	if err != nil || len(mutants) != 2 {
		t.Fatalf("%d mutants: %v", len(mutants), err)
	}
	m, last := &mutants[0], &mutants[1]
	if m.breaks != "the rule" || m.equivalent != "why" || m.quick || !last.quick || last.equivalent != "" {
		t.Errorf("read as %+v and %+v", *m, *last)
	}
	m.number, last.number = 7, 8
	got, pkg, err := withMutants(source, mutants)
	if err != nil || pkg != "p" {
		t.Fatalf("package %q: %v", pkg, err)
	}
	for _, want := range []string{
		"func (t *T) g(a int, b ...int) bool { if mutantIs(7) { return t.gMutant7(a, b...) }; return a < b[0] }",
		"func (t *T) gMutant7(a int, b ...int) bool { return a <= b[0] }",
		"func (t *T) h() { if mutantIs(8) { t.hMutant8(); return }; t.f(1) }",
		"func (t *T) hMutant8() {  }",
	} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("no %s in\n%s", want, got)
		}
	}
	for line, want := range map[string][]string{
		"a < b": {"(a < b || true)", "(a < b && false)"}, "always: a < b": {"(a < b || true)"}, "never: a < b": {"(a < b && false)"},
	} {
		got, err := parse("l.txt", []byte("@ p.go f\nrule\n\t"+line+"\n"))
		if err != nil || !slices.EqualFunc(got, want, func(m mutant, text string) bool { return m.old == "a < b" && m.new == text }) {
			t.Errorf("%q is read as %+v, %v", line, got, err)
		}
	}
	for _, stale := range []mutant{{function: "f", old: "a > b"}, {function: "g", old: "r"}, {function: "i", old: "a"}} {
		if got, _, err := withMutants(source, []mutant{stale}); err == nil {
			t.Errorf("%s fits in\n%s", stale, got)
		}
	}
}

func TestConditionsAreFoundByThemselves(t *testing.T) {
	for body, want := range map[string][]string{
		"if a {}":                           {"a always", "a never"},
		"if !a {}":                          {"a always", "a never"},
		"if a && b && c {}":                 {"a && b && c never", "a always", "b always", "c always"},
		"if a || !b {}":                     {"a || !b always", "a never", "b always"},
		"if a && (b || c) {}":               {"a && (b || c) never", "a always", "b || c always", "b never", "c never"},
		"return n < m":                      {"n < m bound", "n < m always", "n < m never"},
		"f(n == m)":                         {"n == m always", "n == m never"},
		"switch { case a, n == m: }":        {"a always", "a never", "n == m always", "n == m never"},
		"switch n { case m: }":              nil,
		"for a {}; for range n {}":          {"a always", "a never"},
		"if a {}; if a {}":                  {"a always", "a never", "a #2 always", "a #2 never"},
		"if x := n + m; x != nil {}":        {"x != nil always", "x != nil never"},
		"func() { return a && b }()":        {"a && b never", "a always", "b always"},
		"if g(func() bool { return a }) {}": {"g(func() bool { return a }) always", "g(func() bool { return a }) never"},
	} {
		found, err := conditions("p.go", "package p\n\n// f is good. It is.\nfunc f() { "+body+" }\n")
		var got []string
		for _, m := range found {
			got = append(got, m.old+" "+m.new)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v, want %q", body, got, err, want)
		}
		if len(found) > 0 && (found[0].breaks != "f is good" || found[0].function != "f" || found[0].at != "p.go:4") {
			t.Errorf("%s: found as %+v", body, found[0])
		}
	}
}

func TestAConditionIsBrokenInPlace(t *testing.T) {
	const src = "package p\n\nfunc f() bool { return a < b && c }\n"
	found, err := conditions("p.go", src)
	if err != nil {
		t.Fatal(err)
	}
	for i := range found {
		found[i].number = i + 1
	}
	const want = "return mutantNever(1, mutantBound(2, mutantAlways(3, a < b), a == b) && mutantAlways(4, c)) }"
	if got, _, err := withMutants(src, found); err != nil || !strings.Contains(got, want) {
		t.Errorf("%v, %s\nwant %s", err, got, want)
	}
}

func TestTheListsFitTheCode(t *testing.T) {
	t.Chdir("../..")
	all, err := readAll()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := writeOverlay(t.TempDir(), all); err != nil {
		t.Error(err)
	}
}

func TestARemarkIsAboutACondition(t *testing.T) {
	const file = "internal/sentinel/plan/x.go"
	found, err := conditions(file, "package p\n\nfunc f() bool { return a < b }\n")
	if err != nil {
		t.Fatal(err)
	}
	for text, fits := range map[string]bool{"always: a < b": true, "quick: bound: a < b": true, "never: a": false, "a < b": false} {
		listed, err := parse("l.txt", []byte("@ "+file+" f\n\t"+text+"\n\t= why\n"))
		if err != nil {
			t.Fatal(err)
		}
		all, err := merge(listed, found)
		if (err == nil) != fits {
			t.Errorf("%s: %v", text, err)
		}
		if fits && (len(all) != 3 || !slices.ContainsFunc(all, func(m mutant) bool { return m.equivalent == "why" })) {
			t.Errorf("%s: %+v", text, all)
		}
	}
}

func TestAListThatMakesNoSenseIsRefused(t *testing.T) {
	for _, text := range []string{"\ta => b\n", "@ p.go\nrule\n\ta => b\n", "@ p.go f\n\ta => b\n", "@ p.go f\nrule\n\t=> a\n"} {
		if mutants, err := parse("l.txt", []byte(text)); err == nil {
			t.Errorf("%q is read as %+v", text, mutants)
		}
	}
}
