package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strings"
)

// The operators that mutate a condition.
const (
	always = "always"
	never  = "never"
	bound  = "bound" // < becomes <=, and so on
)

// findPurePackages returns the directories in which every condition is mutated: the packages of the
// three daemons, and the one for WAL, that ship and import nothing for I/O or concurrency.
func findPurePackages(ctx context.Context) ([]string, error) {
	candidate := regexp.MustCompile(`^internal/(keeper|proxy|sentinel|postgresql/wal)(/|$)`)
	isImpure := func(path string) bool {
		return slices.Contains([]string{"context", "os", "sync", "go.uber.org/zap"}, path)
	}

	out, err := command(ctx, ".", nil, "go", "list", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./cmd/...")
	if err != nil {
		return nil, fmt.Errorf("list the packages (run this in the repository's root): %w\n%s", err, out)
	}

	var dirs []string
	for line := range strings.Lines(out) {
		importPath, imports, _ := strings.Cut(line, " ")
		dir := strings.TrimPrefix(importPath, modulePrefix)
		if candidate.MatchString(dir) && !slices.ContainsFunc(strings.Fields(imports), isImpure) {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return dirs, nil
}

// generateMutants returns the mutants of all conditions in the packages.
func generateMutants(dirs []string) ([]mutant, error) {
	var all []mutant
	for _, dir := range dirs {
		pkg, err := build.ImportDir(dir, 0)
		if err != nil {
			return nil, err
		}
		for _, name := range pkg.GoFiles {
			file := dir + "/" + name
			src, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			mutants, err := mutateConditions(file, string(src))
			if err != nil {
				return nil, err
			}
			all = append(all, mutants...)
		}
	}
	return all, nil
}

// mutateConditions returns the mutants of a file: each operand of a condition is always true or
// never true, and each bound is off by one. Their rule is the first sentence of the function's comment.
func mutateConditions(file, src string) ([]mutant, error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "", src, parser.SkipObjectResolution|parser.ParseComments)
	if err != nil {
		return nil, err
	}

	var all []mutant
	for _, decl := range f.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || fn.Body == nil {
			continue
		}
		rule, _, _ := strings.Cut(strings.Join(strings.Fields(fn.Doc.Text()), " "), ". ")
		c := finder{
			src:      src,
			fset:     fset,
			template: mutant{file: file, function: fn.Name.Name, rule: strings.TrimSuffix(rule, ".")},
			visited:  map[ast.Expr]bool{},
			counts:   map[string]int{},
		}
		ast.Inspect(fn.Body, c.visit)
		all = append(all, c.found...)
	}
	return all, nil
}

// finder finds the conditions of a function.
type finder struct {
	src      string
	fset     *token.FileSet
	template mutant
	found    []mutant
	visited  map[ast.Expr]bool
	counts   map[string]int // of each combination of operator and text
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

// condition adds the mutants of a condition and of its operands. Making an operand of && false has
// the same effect as making the whole false, so only the whole is; likewise for || and true.
func (c *finder) condition(e ast.Expr, makeTrue, makeFalse bool) {
	if c.visited[e] {
		return
	}
	c.visited[e] = true

	switch e := e.(type) {
	case *ast.ParenExpr:
		c.condition(e.X, makeTrue, makeFalse)
		return
	case *ast.UnaryExpr:
		if e.Op == token.NOT {
			c.condition(e.X, makeFalse, makeTrue)
			return
		}
	case *ast.BinaryExpr:
		switch e.Op {
		case token.LAND:
			if makeFalse {
				c.add(e, never)
			}
			c.condition(e.X, true, false)
			c.condition(e.Y, true, false)
			return
		case token.LOR:
			if makeTrue {
				c.add(e, always)
			}
			c.condition(e.X, false, true)
			c.condition(e.Y, false, true)
			return
		case token.LSS, token.LEQ, token.GTR, token.GEQ:
			c.add(e, bound)
		}
	}

	if makeTrue {
		c.add(e, always)
	}
	if makeFalse {
		c.add(e, never)
	}
}

func (c *finder) add(e ast.Expr, operator string) {
	m := c.template
	m.start, m.end = c.fset.Position(e.Pos()).Offset, c.fset.Position(e.End()).Offset
	m.location = fmt.Sprintf("%s:%d", m.file, c.fset.Position(e.Pos()).Line)
	m.old, m.new = strings.Join(strings.Fields(c.text(e)), " "), operator
	if comparison, ok := e.(*ast.BinaryExpr); ok && operator == bound {
		m.boundary = c.text(comparison.X) + " == " + c.text(comparison.Y)
	}

	c.counts[operator+m.old]++
	if n := c.counts[operator+m.old]; n > 1 {
		m.old += fmt.Sprintf(" #%d", n)
	}
	c.found = append(c.found, m)
}

func (c *finder) text(e ast.Expr) string {
	return c.src[c.fset.Position(e.Pos()).Offset:c.fset.Position(e.End()).Offset]
}
