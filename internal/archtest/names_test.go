package archtest

import (
	"fmt"
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// linkedName matches [`Type.Method`](../../internal/package/file.go).
	linkedName = regexp.MustCompile("\\[`([^`]+)`\\]\\(\\.\\./\\.\\./([^)]+\\.go)\\)")
	// locatedNames matches "`a` and `b` in `package/file.go`".
	locatedNames = regexp.MustCompile("((?:`[\\w.]+`(?:, | and )?)+) in `(\\w+/[\\w/.]+)`")
	// nameOrPath matches what may be a Go name, a package or a file.
	nameOrPath = regexp.MustCompile(`^\w+([./]\w+)*$`)
)

// otherWords are the words in code font that look like Go names, but are those of programs, settings or files.
var otherWords = []string{
	"ANALYZE", "pg_control", "stolonctl", "synchronous_standby_names",
	"failInterval", "proxyCheckInterval", "proxyTimeout", "resyncConfig", "usePgrewind",
}

// declarations has the names that each source file declares, by the file's path. A method is Type.Method.
type declarations map[string][]string

func productDeclarations(t *testing.T) declarations {
	t.Helper()
	declared := declarations{}
	for _, f := range repository(t) {
		if !f.Test && !strings.HasPrefix(f.Path, "tests/") {
			declared[f.Path] = declaredNames(f.AST)
		}
	}
	return declared
}

// declaredNames returns the top-level names of a file, each with and without the package's name.
func declaredNames(file *ast.File) []string {
	var names []string
	add := func(name string) { names = append(names, name, file.Name.Name+"."+name) }
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			add(receiverPrefix(n) + n.Name.Name)
		case *ast.TypeSpec:
			add(n.Name.Name)
		case *ast.ValueSpec:
			for _, name := range n.Names {
				add(name.Name)
			}
		default:
			return true
		}
		return false
	})
	return names
}

// receiverPrefix returns "Type." for a method, and "" for a function.
func receiverPrefix(fn *ast.FuncDecl) string {
	if fn.Recv == nil {
		return ""
	}
	for n := range ast.Preorder(fn.Recv.List[0].Type) {
		if name, ok := n.(*ast.Ident); ok {
			return name.Name + "."
		}
	}
	return ""
}

// isAt reports whether place is the end of the file's path, or of the path of its package.
func isAt(file, place string) bool {
	return strings.HasSuffix("/"+file, "/"+place) || strings.HasSuffix("/"+path.Dir(file), "/"+place)
}

// hasIn reports whether the file or package at place declares the name.
func (d declarations) hasIn(place, name string) bool {
	for file, names := range d {
		if isAt(file, place) && slices.Contains(names, name) {
			return true
		}
	}
	return false
}

// has reports whether the word is a file, a package, or a name that any file declares.
func (d declarations) has(word string) bool {
	for file, names := range d {
		if isAt(file, word) || slices.Contains(names, word) {
			return true
		}
	}
	return false
}

// wrongNames returns an error message for each name in the text that doesn't exist, or is not where the text says.
func (d declarations) wrongNames(text string) []string {
	var messages []string
	checkIn := func(place, name string) {
		if !d.hasIn(place, name) {
			messages = append(messages, fmt.Sprintf("%s doesn't declare %s", place, name))
		}
	}
	for _, m := range linkedName.FindAllStringSubmatch(text, -1) {
		checkIn(m[2], m[1])
	}
	for _, m := range locatedNames.FindAllStringSubmatch(text, -1) {
		for _, name := range backquoted.FindAllStringSubmatch(m[1], -1) {
			checkIn(m[2], name[1])
		}
	}

	rest := locatedNames.ReplaceAllString(linkedName.ReplaceAllString(text, ""), "")
	for _, m := range backquoted.FindAllStringSubmatch(strings.ReplaceAll(rest, "```", ""), -1) {
		if word := m[1]; nameOrPath.MatchString(word) && !d.has(word) && !slices.Contains(otherWords, word) {
			messages = append(messages, fmt.Sprintf("%s is no name, package or file, and is not in otherWords", word))
		}
	}
	return messages
}

func TestInternalsPagesNameExistingCode(t *testing.T) {
	const page = "doc/internals/architecture.md"
	text := readFile(t, page)

	for _, form := range []*regexp.Regexp{locatedNames, linkedName} {
		if found := len(form.FindAllString(text, -1)); found < 5 {
			t.Errorf("found only %d names of the form %s in %s", found, form, page)
		}
	}
	for _, message := range productDeclarations(t).wrongNames(text) {
		t.Errorf("%s: %s", page, message)
	}
}

func TestWrongNamesAreFound(t *testing.T) {
	declared := declarations{
		"internal/a/one.go": {"T", "a.T", "T.run", "a.T.run"},
		"internal/a/two.go": {"next", "a.next"},
	}
	for text, want := range map[string]int{
		"[`T.run`](../../internal/a/one.go)":  0,
		"[`T.run`](../../internal/a/two.go)":  1,
		"[`run`](../../internal/a/one.go)":    1,
		"`T` and `next` in `internal/a`":      0,
		"`T` and `next` in `a/one.go`":        1,
		"`a.next`, `a/two.go`, `a`, `--flag`": 0,
		"`b.next`, `a/three.go`, `T.stop`":    3,
	} {
		if got := declared.wrongNames(text); len(got) != want {
			t.Errorf("%s: got %q, want %d messages", text, got, want)
		}
	}
}
