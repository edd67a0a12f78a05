package archtest

import (
	_ "embed"
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

//go:embed pure.txt
var pureList string

// purePackages are the directories in pure.txt.
var purePackages = regexp.MustCompile(`(?m)^internal/\S+`).FindAllString(pureList, -1)

// pureImports are the packages outside the repository that a pure package may import.
var pureImports = []string{
	"bytes", "cmp", "crypto/subtle", "encoding/json", "errors", "fmt", "iter", "maps", "math", "math/bits", "net/netip",
	"path", "reflect", "regexp", "slices", "sort", "strconv", "strings", "time", "unicode", "unicode/utf8",
	"encoding/json/jsontext", "encoding/json/v2", "go.yaml.in/yaml/v3",
	"golang.org/x/text/encoding", "golang.org/x/text/encoding/unicode", "golang.org/x/text/transform",
}

// impureMembers are the members of pureImports that use the clock or do I/O, by package name.
var impureMembers = map[string][]string{
	"time": {
		"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick", "Local", "LoadLocation",
	},
	"fmt": {"Print", "Printf", "Println", "Scan", "Scanf", "Scanln"},
}

// pureMembers are the only members of other packages that a pure package may use, by package name.
var pureMembers = map[string][]string{
	"io":   {"EOF"},
	"net":  {"JoinHostPort"},
	"url":  {"PathUnescape"},
	"mono": {"Time", "Backoff"},
}

// checkPurity returns the impure constructs in a file of a pure package.
func checkPurity(f File) []Finding {
	if !slices.Contains(purePackages, f.Package) {
		return nil
	}

	var findings []Finding
	ast.Inspect(f.AST, func(n ast.Node) bool {
		var problem string
		switch n := n.(type) {
		case *ast.ImportSpec:
			problem = impureImport(n)
		case *ast.SelectorExpr:
			problem = impureSelector(n)
		case *ast.GoStmt:
			problem = "start a goroutine"
		}
		if problem != "" {
			findings = append(findings, f.finding(n.Pos(), "a pure package must not %s", problem))
		}
		return true
	})
	return findings
}

// impureImport describes what is wrong with the import, or returns "".
func impureImport(spec *ast.ImportSpec) string {
	imported, _ := strconv.Unquote(spec.Path.Value) // the parser has validated it
	imported = strings.TrimPrefix(imported, "stolon/")
	name := path.Base(imported)

	switch {
	case spec.Name != nil && (impureMembers[name] != nil || pureMembers[name] != nil):
		return "rename the import of " + imported + ", which hides its uses from this test"
	case slices.Contains(purePackages, imported), slices.Contains(pureImports, imported), pureMembers[name] != nil:
		return ""
	case strings.HasPrefix(imported, "internal/"):
		return "import " + imported + ", which is not in internal/archtest/pure.txt"
	}
	return "import " + imported + ", which may do I/O"
}

// impureSelector describes what is wrong with a use of package.Member, or returns "".
func impureSelector(sel *ast.SelectorExpr) string {
	pkg, ok := sel.X.(*ast.Ident)
	if !ok || pkg.Obj != nil { // not a package
		return ""
	}

	allowed := pureMembers[pkg.Name]
	notAllowed := allowed != nil && !slices.Contains(allowed, sel.Sel.Name)
	if notAllowed || slices.Contains(impureMembers[pkg.Name], sel.Sel.Name) {
		return "use " + pkg.Name + "." + sel.Sel.Name + "; pass the value as an argument"
	}
	return ""
}
