package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const source = `package p

func f(a, b int) bool { return a < b }

func (t *T) g(a int, b ...int) bool { return a < b[0] }

func (t *T) h() { t.f(1) }
`

func TestListedMutantCopiesItsFunction(t *testing.T) {
	const list = "@ p.go g\nthe rule\n\ta < b => a <= b\n\t= why\n@ p.go h\nanother\n\tquick: t.f(1) =>\n"
	mutants, err := parseList("l.txt", list, nil)
	if err != nil || len(mutants) != 2 {
		t.Fatalf("%d mutants: %v", len(mutants), err)
	}
	m, last := &mutants[0], &mutants[1]
	if m.rule != "the rule" || m.equivalent != "why" || m.quick {
		t.Errorf("the first mutant was parsed as %+v", *m)
	}
	if !last.quick || last.equivalent != "" {
		t.Errorf("the second mutant was parsed as %+v", *last)
	}
	m.id, last.id = 7, 8
	got, pkg, err := insertMutants(source, mutants)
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
		"a < b":         {"(a < b || true)", "(a < b && false)"},
		"always: a < b": {"(a < b || true)"},
		"never: a < b":  {"(a < b && false)"},
	} {
		got, err := parseList("l.txt", "@ p.go f\nrule\n\t"+line+"\n", nil)
		replacesWith := func(m mutant, text string) bool { return m.old == "a < b" && m.new == text }
		if err != nil || !slices.EqualFunc(got, want, replacesWith) {
			t.Errorf("%q was parsed as %+v, %v", line, got, err)
		}
	}
	for _, stale := range []mutant{{function: "f", old: "a > b"}, {function: "g", old: "r"}, {function: "i", old: "a"}} {
		if got, _, err := insertMutants(source, []mutant{stale}); err == nil {
			t.Errorf("%s matches in\n%s", stale, got)
		}
	}
}

func TestMutateConditions(t *testing.T) {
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
		found, err := mutateConditions("p.go", "package p\n\n// f is good. It is.\nfunc f() { "+body+" }\n")
		var got []string
		for _, m := range found {
			got = append(got, m.old+" "+m.new)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v, want %q", body, got, err, want)
		}
		if len(found) > 0 && !strings.HasPrefix(found[0].String(), "p.go:4: f, f is good: ") {
			t.Errorf("%s: found as %+v", body, found[0])
		}
	}
}

func TestGeneratedMutantWrapsItsCondition(t *testing.T) {
	const src = "package p\n\nfunc f() bool { return a < b && c }\n"
	found, err := mutateConditions("p.go", src)
	if err != nil {
		t.Fatal(err)
	}
	for i := range found {
		found[i].id = i + 1
	}
	const want = "return mutantNever(1, mutantBound(2, mutantAlways(3, a < b), a == b) && mutantAlways(4, c)) }"
	if got, _, err := insertMutants(src, found); err != nil || !strings.Contains(got, want) {
		t.Errorf("%v, %s\nwant %s", err, got, want)
	}
}

func TestListsMatchCode(t *testing.T) {
	t.Chdir("../..")
	all, err := loadMutants(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := writeOverlay(t.TempDir(), all); err != nil {
		t.Error(err)
	}
}

func TestAnnotationMustMatchCondition(t *testing.T) {
	const file = "pure/x.go"
	found, err := mutateConditions(file, "package p\n\nfunc f() bool { return a < b }\n")
	if err != nil {
		t.Fatal(err)
	}
	for text, valid := range map[string]bool{
		"always: a < b":       true,
		"quick: bound: a < b": true,
		"never: a":            false,
		"a < b":               false,
	} {
		listed, err := parseList("l.txt", "@ "+file+" f\n\t"+text+"\n\t= why\n", []string{"pure"})
		if err != nil {
			t.Fatal(err)
		}
		all, err := merge(listed, found)
		if (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
		if valid && (len(all) != 3 || !slices.ContainsFunc(all, func(m mutant) bool { return m.equivalent == "why" })) {
			t.Errorf("%s: %+v", text, all)
		}
	}
}

func TestInvalidListIsRejected(t *testing.T) {
	for _, text := range []string{
		"\ta => b\n",
		"@ p.go\nrule\n\ta => b\n",
		"@ p.go f\n\ta => b\n",
		"@ p.go f\nrule\n\t=> a\n",
	} {
		if mutants, err := parseList("l.txt", text, nil); err == nil {
			t.Errorf("%q was parsed as %+v", text, mutants)
		}
	}
}

// The packages that internal/archtest keeps pure must all be found, without reading its list.
func TestPurePackagesAreFound(t *testing.T) {
	t.Chdir("../..")
	found, err := findPurePackages(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Log(found)
	list, err := os.ReadFile("internal/archtest/pure.txt")
	if err != nil {
		t.Fatal(err)
	}

	want := regexp.MustCompile(`(?m)^internal/(keeper|sentinel|proxy)/.*$`).FindAllString(string(list), -1)
	if len(want) == 0 {
		t.Fatal("pure.txt has no package of a daemon")
	}
	for _, dir := range want {
		if !slices.Contains(found, dir) {
			t.Errorf("%s is not among %v", dir, found)
		}
	}
}
