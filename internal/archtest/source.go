// Package archtest holds the architecture tests, which check what a linter can't:
//
//   - the packages in pure.txt use no clock, I/O or goroutines (purity.go);
//   - in the keeper, only package execute and the archiver can change the instance;
//   - links resolve, and the scripts and metrics that doc/ shows are the real ones;
//   - the Go names and files that doc/internals mentions exist;
//   - each rule of protocol.md names its code and its tests;
//   - every test is run by a job of CI, or is marked as manual.
//
// Which package may import which is checked by depguard, see .golangci.yml.
package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
)

// File is a parsed source file.
type File struct {
	Path    string // relative to the repository
	Package string // its directory, such as internal/cluster
	Test    bool
	AST     *ast.File
	Fset    *token.FileSet
}

// Finding is a violation of a rule.
type Finding struct {
	Where string
	What  string
}

// String returns the finding in the format of compiler errors.
func (f Finding) String() string { return f.Where + ": " + f.What }

func (f File) finding(pos token.Pos, format string, args ...any) Finding {
	return Finding{fmt.Sprintf("%s:%d", f.Path, f.Fset.Position(pos).Line), fmt.Sprintf(format, args...)}
}

// Load parses the Go files in the repository's cmd, internal and tests.
func Load(root string) ([]File, error) {
	var files []File
	fset := token.NewFileSet()
	load := func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") {
			return err
		}
		rel, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		parsed, err := parser.ParseFile(fset, path, nil, parser.ParseComments)
		if err != nil {
			return err
		}
		files = append(files, File{
			Path:    rel,
			Package: filepath.ToSlash(filepath.Dir(rel)),
			Test:    strings.HasSuffix(path, "_test.go"),
			AST:     parsed,
			Fset:    fset,
		})
		return nil
	}

	for _, top := range []string{"cmd", "internal", "tests"} {
		if err := filepath.WalkDir(filepath.Join(root, top), load); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// Check returns the violations in the files.
func Check(files []File) []Finding {
	var findings []Finding
	for _, f := range files {
		if !f.Test {
			findings = append(findings, checkPurity(f)...)
		}
	}
	return findings
}
