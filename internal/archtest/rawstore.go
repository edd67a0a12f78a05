package archtest

import (
	"go/ast"
	"slices"
	"strconv"
	"strings"
)

const storePackage = "internal/store"

// kvImporters are the packages outside internal/store that may import its key-value layer, to open a backend.
var kvImporters = []string{"internal/flagutil"}

// checkRawStore returns the places where shipped code bypasses the typed interface of package store.
func checkRawStore(f File) []Finding {
	// Consul's client has a method Raw of its own.
	if strings.HasPrefix(f.Package, storePackage) || strings.HasSuffix(f.Package, "/consul") {
		return nil
	}

	var findings []Finding
	for _, spec := range f.AST.Imports {
		path, _ := strconv.Unquote(spec.Path.Value) // the parser has checked it
		if strings.HasPrefix(path, "stolon/"+storePackage+"/kv") && !slices.Contains(kvImporters, f.Package) {
			findings = append(findings, f.finding(spec.Pos(), "only the store, its wiring and tests may import %s", path))
		}
	}

	ast.Inspect(f.AST, func(n ast.Node) bool {
		if isRawStoreAccess(n) {
			findings = append(findings, f.finding(n.Pos(), "only tests may use the store's keys; add a typed method"))
		}
		return true
	})
	return findings
}

// isRawStoreAccess reports whether n is a call of a method Raw without arguments, or the name of a key.
func isRawStoreAccess(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		method, ok := n.Fun.(*ast.SelectorExpr)
		return ok && method.Sel.Name == "Raw" && len(n.Args) == 0
	case *ast.SelectorExpr:
		pkg, ok := n.X.(*ast.Ident)
		return ok && pkg.Name == "store" && strings.HasPrefix(n.Sel.Name, "Ext")
	}
	return false
}
