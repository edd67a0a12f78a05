package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// checkVariables returns the mutable variables of one package. The simulator runs many daemons
// in one process, and they would share them.
func checkVariables(files []File) []Finding {
	var findings []Finding
	declared := map[string]bool{}
	for _, f := range files {
		for _, spec := range variables(f.AST) {
			mutable := holdsState(spec) && !embedded(f.AST, spec)
			for _, name := range spec.Names {
				if name.Name == "_" {
					continue
				}
				declared[name.Name] = true
				if mutable {
					findings = append(findings, f.finding(name.Pos(), "the package variable %s is mutable", name.Name))
				}
			}
		}
	}

	for _, f := range files {
		for _, target := range written(f.AST) {
			if declared[target.Name] && global(f.AST, target) {
				findings = append(findings, f.finding(target.Pos(), "the package variable %s is written", target.Name))
			}
		}
	}
	return findings
}

// variables returns the declarations of package variables.
func variables(file *ast.File) []*ast.ValueSpec {
	var out []*ast.ValueSpec
	for _, decl := range file.Decls {
		if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.VAR {
			for _, spec := range d.Specs {
				out = append(out, spec.(*ast.ValueSpec)) // the parser puts nothing else there
			}
		}
	}
	return out
}

// holdsState reports whether the variable is meant to change: it has no initializer, or
// involves a type of package sync or atomic.
func holdsState(spec *ast.ValueSpec) bool {
	if len(spec.Values) == 0 {
		return true
	}
	for n := range ast.Preorder(spec) {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		pkg := types.ExprString(sel.X)
		runsOnce := slices.Contains([]string{"OnceFunc", "OnceValue", "OnceValues"}, sel.Sel.Name)
		if pkg == "atomic" || (pkg == "sync" && !runsOnce) {
			return true
		}
	}
	return false
}

// embedded reports whether the variable is filled by go:embed.
func embedded(file *ast.File, spec *ast.ValueSpec) bool {
	for _, group := range file.Comments {
		for _, c := range group.List {
			if strings.HasPrefix(c.Text, "//go:embed") && c.Pos() < spec.Pos() && spec.Pos()-c.End() < 10 {
				return true
			}
		}
	}
	return false
}

// written returns the variables that the file may modify, as in x = 1, x.f++, x[i] = 1, &x,
// delete(x, k) and clear(x).
func written(file *ast.File) []*ast.Ident {
	var out []*ast.Ident
	add := func(e ast.Expr) {
		if name := root(e); name != nil {
			out = append(out, name)
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			if n.Tok != token.DEFINE {
				for _, e := range n.Lhs {
					add(e)
				}
			}
		case *ast.IncDecStmt:
			add(n.X)
		case *ast.UnaryExpr:
			if n.Op == token.AND {
				add(n.X)
			}
		case *ast.CallExpr:
			if slices.Contains([]string{"delete", "clear", "copy"}, types.ExprString(n.Fun)) && len(n.Args) > 0 {
				add(n.Args[0])
			}
		}
		return true
	})
	return out
}

// root returns the variable that e is a part of.
func root(e ast.Expr) *ast.Ident {
	for {
		switch x := e.(type) {
		case *ast.Ident:
			return x
		case *ast.SelectorExpr:
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.StarExpr:
			e = x.X
		case *ast.ParenExpr:
			e = x.X
		case *ast.SliceExpr:
			e = x.X
		default:
			return nil
		}
	}
}

// global reports whether name refers to a package-level declaration. A name that the parser
// can't resolve is declared in another file of the package.
func global(file *ast.File, name *ast.Ident) bool {
	return name.Obj == nil || file.Scope.Lookup(name.Name) == name.Obj
}
