package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
)

// decisions are the packages of which every condition is broken, listed or not.
var decisions = []string{
	"internal/keeper/archive/policy", "internal/keeper/reconcile", "internal/postgresql/wal", "internal/proxy/routing",
	"internal/sentinel/plan",
}

// inDecisions reports whether the file's conditions are found rather than listed.
func inDecisions(file string) bool {
	for _, dir := range decisions {
		if filepath.ToSlash(filepath.Dir(file)) == dir {
			return true
		}
	}
	return false
}

// findConditions returns the mutants of all conditions of the decisions. The rule
// that one breaks is the first sentence of its function's comment.
func findConditions() ([]mutant, error) {
	var all []mutant
	for _, dir := range decisions {
		names, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			src, err := os.ReadFile(name)
			if err != nil {
				return nil, err
			}
			found, err := conditions(filepath.ToSlash(name), string(src))
			if err != nil {
				return nil, err
			}
			all = append(all, found...)
		}
	}
	return all, nil
}

// conditions returns the mutants of a file's conditions. Each operand of a condition
// counts always or never, and each bound is off by one.
func conditions(file, src string) ([]mutant, error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "", src, parser.SkipObjectResolution|parser.ParseComments)
	if err != nil {
		return nil, err
	}
	var all []mutant
	for _, d := range f.Decls {
		d, ok := d.(*ast.FuncDecl)
		if !ok || d.Body == nil {
			continue
		}
		rule, _, _ := strings.Cut(strings.Join(strings.Fields(d.Doc.Text()), " "), ". ")
		of := mutant{file: file, function: d.Name.Name, breaks: strings.TrimSuffix(rule, ".")}
		c := finder{src: src, fset: fset, of: of, done: map[ast.Expr]bool{}, times: map[string]int{}}
		ast.Inspect(d.Body, c.visit)
		all = append(all, c.found...)
	}
	return all, nil
}

// finder finds the conditions of a function.
type finder struct {
	src   string
	fset  *token.FileSet
	of    mutant // what its mutants have in common
	found []mutant
	done  map[ast.Expr]bool
	times map[string]int // how often a text was found
}

func (c *finder) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.IfStmt:
		c.condition(n.Cond, true, true)
	case *ast.ForStmt:
		if n.Cond != nil {
			c.condition(n.Cond, true, true)
		}
	case *ast.SwitchStmt:
		if n.Tag == nil {
			for _, clause := range n.Body.List {
				for _, e := range clause.(*ast.CaseClause).List {
					c.condition(e, true, true)
				}
			}
		}
	case *ast.UnaryExpr:
		if n.Op == token.NOT {
			c.condition(n, true, true)
		}
	case *ast.BinaryExpr:
		if n.Op == token.LAND || n.Op == token.LOR || n.Op.Precedence() == token.EQL.Precedence() {
			c.condition(n, true, true)
		}
	}
	return true
}

// condition adds the mutants of a condition and of its operands. An operand of && that
// never holds does what the whole does that never holds, so one of them is enough; the
// same goes for || and always.
func (c *finder) condition(e ast.Expr, always, never bool) {
	if c.done[e] {
		return
	}
	c.done[e] = true
	switch e := e.(type) {
	case *ast.ParenExpr:
		c.condition(e.X, always, never)
		return
	case *ast.UnaryExpr:
		if e.Op == token.NOT {
			c.condition(e.X, never, always)
			return
		}
	case *ast.BinaryExpr:
		switch e.Op {
		case token.LAND:
			if never {
				c.add(e, "never")
			}
			c.condition(e.X, true, false)
			c.condition(e.Y, true, false)
			return
		case token.LOR:
			if always {
				c.add(e, "always")
			}
			c.condition(e.X, false, true)
			c.condition(e.Y, false, true)
			return
		case token.LSS, token.LEQ, token.GTR, token.GEQ:
			c.add(e, "bound")
		}
	}
	if always {
		c.add(e, "always")
	}
	if never {
		c.add(e, "never")
	}
}

func (c *finder) add(e ast.Expr, how string) {
	m := c.of
	m.from, m.to = c.fset.Position(e.Pos()).Offset, c.fset.Position(e.End()).Offset
	m.at = fmt.Sprintf("%s:%d", m.file, c.fset.Position(e.Pos()).Line)
	m.old, m.new = strings.Join(strings.Fields(c.src[m.from:m.to]), " "), how
	if how == "bound" {
		b := e.(*ast.BinaryExpr)
		m.equal = fmt.Sprintf("%s == %s", c.src[m.from:c.fset.Position(b.X.End()).Offset], c.src[c.fset.Position(b.Y.Pos()).Offset:m.to])
	}
	// The second one of the same text is told apart by a number.
	c.times[how+m.old]++
	if n := c.times[how+m.old]; n > 1 {
		m.old += fmt.Sprintf(" #%d", n)
	}
	c.found = append(c.found, m)
}
