package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// activeEnv holds the ID of the active mutant.
	activeEnv = "STOLON_MUTANT"
	// reachedEnv names a file to which a program appends the ID of each mutant that would have made
	// a difference.
	reachedEnv = "STOLON_MUTANTS_REACHED"
)

// supportFile is added to each package that has mutants.
const supportFile = `package %s

import (
	"fmt"
	"os"
	"strconv"
	mutantsync "sync" // the package may declare sync itself
)

var (
	mutantActive, _    = strconv.Atoi(os.Getenv(%q))
	mutantsReachedFile = os.Getenv(%q)
	mutantsReached     mutantsync.Map
)

// mutantIs is called only where the mutant would make a difference.
func mutantIs(id int) bool {
	if mutantsReachedFile != "" {
		if _, known := mutantsReached.LoadOrStore(id, true); !known {
			f, err := os.OpenFile(mutantsReachedFile, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o666)
			if err != nil {
				panic(err)
			}
			fmt.Fprintln(f, id)
			f.Close()
		}
	}
	return id == mutantActive
}

func mutantAlways(id int, value bool) bool { return value || mutantIs(id) }

func mutantNever(id int, value bool) bool { return value && !mutantIs(id) }

func mutantBound(id int, value, equal bool) bool { return value != (equal && mutantIs(id)) }
`

// overlay is the argument of the go command's -overlay flag.
type overlay struct{ Replace map[string]string }

func (o overlay) write(file string) error {
	content, err := json.Marshal(o)
	if err != nil {
		return err
	}
	return os.WriteFile(file, content, 0o644)
}

// writeOverlay writes an overlay that compiles all mutants into the code, so that each test binary
// is built only once. It returns the overlay's path.
func writeOverlay(dir string, mutants []mutant) (string, error) {
	byFile := map[string][]mutant{}
	for _, m := range mutants {
		byFile[m.file] = append(byFile[m.file], m)
	}

	sources := map[string]string{}
	var stale []error
	for _, file := range slices.Sorted(maps.Keys(byFile)) {
		src, err := os.ReadFile(file)
		if err != nil {
			stale = append(stale, err)
			continue
		}
		mutated, pkg, err := insertMutants(string(src), byFile[file])
		if err != nil {
			stale = append(stale, err)
			continue
		}
		// A listed text may match only part of an identifier, after a rename.
		if _, err := parser.ParseFile(token.NewFileSet(), file, mutated, parser.SkipObjectResolution); err != nil {
			stale = append(stale, err)
		}
		sources[file] = mutated
		sources[filepath.Dir(file)+"/mutant_support.go"] = fmt.Sprintf(supportFile, pkg, activeEnv, reachedEnv)
	}
	if err := staleError(stale); err != nil {
		return "", err
	}

	o := overlay{Replace: map[string]string{}}
	for file, src := range sources {
		original, err := filepath.Abs(file)
		if err != nil {
			return "", err
		}
		o.Replace[original] = filepath.Join(dir, strings.ReplaceAll(file, "/", "-"))
		if err := os.WriteFile(o.Replace[original], []byte(src), 0o644); err != nil {
			return "", err
		}
	}
	file := filepath.Join(dir, "overlay.json")
	return file, o.write(file)
}

// combineOverlays writes an overlay with the replacements of all given ones, except "", and returns its path.
func combineOverlays(dir string, files ...string) (string, error) {
	var combined overlay
	for _, file := range files {
		if file == "" {
			continue
		}
		content, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		if err := json.Unmarshal(content, &combined); err != nil { // this adds to the map
			return "", fmt.Errorf("parse %s: %w", file, err)
		}
	}
	file := filepath.Join(dir, "combined.json")
	return file, combined.write(file)
}

// insertMutants returns a source file with the mutants in it, and the name of its package.
//
// A generated mutant wraps its condition in a call. A listed one becomes a copy of its function,
// which the original calls if the mutant is active.
func insertMutants(src string, mutants []mutant) (mutated, pkg string, err error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "", src, parser.SkipObjectResolution)
	if err != nil {
		return "", "", err
	}
	offset := func(p token.Pos) int { return fset.Position(p).Offset }
	text := func(from, to token.Pos) string { return src[offset(from):offset(to)] }

	insertions := map[int]string{} // by offset
	var stale []error
	for _, m := range mutants {
		if m.isGenerated() {
			closing := ")"
			if m.boundary != "" {
				closing = ", " + m.boundary + ")"
			}
			// An outer condition precedes its operands.
			insertions[m.start] += fmt.Sprintf("mutant%s(%d, ", strings.ToUpper(m.new[:1])+m.new[1:], m.id)
			insertions[m.end] = closing + insertions[m.end]
			continue
		}

		fn, err := findFunction(f, m.function)
		if err != nil {
			stale = append(stale, fmt.Errorf("%s: %w", m, err))
			continue
		}
		body := text(fn.Body.Pos(), fn.Body.End())
		if n := strings.Count(body, m.old); n != 1 {
			stale = append(stale, fmt.Errorf("%s: the old text occurs %d times, want once", m, n))
			continue
		}

		name := fmt.Sprintf("%sMutant%d", fn.Name.Name, m.id)
		signature := text(fn.Pos(), fn.Name.Pos()) + name + text(fn.Name.End(), fn.Body.Pos())
		insertions[offset(fn.Body.Lbrace)+1] += fmt.Sprintf(" if mutantIs(%d) { %s };", m.id, delegation(fn, name))
		insertions[len(src)] += fmt.Sprintf("\n//line %s:1\n%s%s\n",
			strings.Replace(m.location, ":", " line ", 1), signature, strings.Replace(body, m.old, m.new, 1))
	}

	var b strings.Builder
	last := 0
	for _, at := range slices.Sorted(maps.Keys(insertions)) {
		b.WriteString(src[last:at] + insertions[at])
		last = at
	}
	return b.String() + src[last:], f.Name.Name, errors.Join(stale...)
}

// findFunction finds a function by its name, which may be Type.Method.
func findFunction(f *ast.File, name string) (*ast.FuncDecl, error) {
	var found []*ast.FuncDecl
	for _, decl := range f.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || fn.Body == nil {
			continue
		}
		if fn.Name.Name == name || receiver(fn)+"."+fn.Name.Name == name {
			found = append(found, fn)
		}
	}
	if len(found) != 1 {
		return nil, fmt.Errorf("the file has %d functions with that name, want one", len(found))
	}
	return found[0], nil
}

// receiver returns the name of a method's type, or "" for a function.
func receiver(d *ast.FuncDecl) string {
	if d.Recv == nil {
		return ""
	}
	t := d.Recv.List[0].Type
	if star, ok := t.(*ast.StarExpr); ok {
		t = star.X
	}
	if name, ok := t.(*ast.Ident); ok {
		return name.Name
	}
	return ""
}

// delegation returns the statements that pass a call on to the named copy of a function.
func delegation(d *ast.FuncDecl, name string) string {
	if d.Recv != nil {
		name = d.Recv.List[0].Names[0].Name + "." + name
	}
	var args []string
	for _, p := range d.Type.Params.List {
		for _, n := range p.Names {
			arg := n.Name
			if _, variadic := p.Type.(*ast.Ellipsis); variadic {
				arg += "..."
			}
			args = append(args, arg)
		}
	}
	name += "(" + strings.Join(args, ", ") + ")"
	if d.Type.Results == nil {
		return name + "; return"
	}
	return "return " + name
}
