package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// keeperWriters are the keeper's packages that may use any method that changes the instance or files.
var keeperWriters = []string{"internal/keeper/execute", "internal/keeper/archive", "internal/keeper/statefile"}

// loopWriters has the methods of that kind that a loop beside the steps may use. Before you add one, try to make the
// work a step. Otherwise add it to the table in doc/internals/architecture.md too.
var loopWriters = map[string][]string{
	"internal/keeper/commits":    {"PrepareTestCommit", "TestCommit", "TerminateBackend"},
	"internal/keeper/slots":      {"AdvanceSlot", "Checkpoint", "CreateSlot", "DropSlot"},
	"internal/keeper/tablespace": {"Check"}, // its Guard has a method with the name of the upgrader's
	"internal/keeper/unblock": {
		"CancelRecoveryConflicts", "ResumeReplay", "TerminateClients", "TerminateWALSender", "WakeRecovery",
	},
}

// instanceOptions are the fields of keeper.Options through which the instance can be changed.
var instanceOptions = []string{"Postmaster", "Client", "DataDirectory", "Upgrader", "Backlog"}

// selectsFromOptions distinguishes the options from other structs with the same field names, such as a keeper's info.
var selectsFromOptions = regexp.MustCompile(`\b(o|opts|options)\.\w+$`)

// changingMethods returns the names of the methods that change the instance or files. The crash points must intercept
// each of them, and the compiler keeps their wrappers complete, so the wrappers serve as the list.
func changingMethods(t *testing.T) []string {
	t.Helper()
	methods := []string{"ReloadCertificates", "SelectVersion"} // they are no crash points
	for _, f := range repository(t) {
		if f.Package != "tests/crashpoints/intercept" || f.Test {
			continue
		}
		for _, d := range f.AST.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv != nil && fn.Name.IsExported() {
				methods = append(methods, fn.Name.Name)
			}
		}
	}
	if !slices.Contains(methods, "Promote") || !slices.Contains(methods, "DropAside") {
		t.Fatalf("found only the methods %v", methods)
	}
	return methods
}

func isInstanceOption(e ast.Expr) bool {
	option, ok := e.(*ast.SelectorExpr)
	return ok && slices.Contains(instanceOptions, option.Sel.Name)
}

// changesOfInstance returns the places where a file declares one of the methods in an interface, or takes one from the
// keeper's options. It also reports a copy of such an option in a variable, because the variable's uses are not traced.
func changesOfInstance(f File, methods []string) (findings []Finding) {
	report := func(name *ast.Ident) {
		if slices.Contains(methods, name.Name) {
			findings = append(findings, f.finding(name.Pos(), "%s changes the instance; make it a step", name.Name))
		}
	}
	reportCopies := func(values []ast.Expr) {
		for _, value := range values {
			if isInstanceOption(value) && selectsFromOptions.MatchString(types.ExprString(value)) {
				findings = append(findings, f.finding(value.Pos(), "use the option directly, so that its calls are checked"))
			}
		}
	}
	ast.Inspect(f.AST, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.InterfaceType:
			for _, method := range n.Methods.List {
				if len(method.Names) > 0 {
					report(method.Names[0])
				}
			}
		case *ast.SelectorExpr:
			if isInstanceOption(n.X) {
				report(n.Sel)
			}
		case *ast.AssignStmt:
			reportCopies(n.Rhs)
		case *ast.ValueSpec:
			reportCopies(n.Values)
		}
		return true
	})
	return findings
}

// depguard keeps the observing packages from importing an implementation or a writer. So they could get a changing
// method only through an interface of their own, or as a function from package keeper.
func TestOnlyTheKeepersWritersCanChangeTheInstance(t *testing.T) {
	methods, checked := changingMethods(t), map[string]bool{}
	for _, f := range repository(t) {
		if f.Test || !strings.HasPrefix(f.Package, "internal/keeper") || slices.Contains(keeperWriters, f.Package) {
			continue
		}
		checked[f.Package] = true
		isAllowed := func(method string) bool { return slices.Contains(loopWriters[f.Package], method) }
		for _, finding := range changesOfInstance(f, slices.DeleteFunc(slices.Clone(methods), isAllowed)) {
			t.Error(finding)
		}
	}
	if !checked["internal/keeper/report"] {
		t.Errorf("checked only %v", checked)
	}
}

func TestChangesOfInstanceAreFound(t *testing.T) {
	for source, want := range map[string]int{
		`type Client interface{ Inventory() }`:                      0,
		`type Client interface{ Inventory(); SetRoles() }`:          1,
		`type Options struct{ Process interface{ Stop() } }`:        1,
		`var _ = report.Options{Checkup: o.Client.Checkpoint}`:      1,
		`func (k *Keeper) f() { k.opts.DataDirectory.DropAside() }`: 1,
		`func f() { p := k.opts.Postmaster; p.Stop() }`:             1,
		`func f() { var p = o.Postmaster; p.Stop() }`:               1,
		`func f() { id := info.DataDirectory }`:                     0,
	} {
		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, "x.go", "package x; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := changesOfInstance(File{Path: "x.go", AST: parsed, Fset: fset}, changingMethods(t)); len(got) != want {
			t.Errorf("%s: got %v, want %d findings", source, got, want)
		}
	}
}

// Package report only encodes. Work of its own, or state that the loops read, would make it a part of their decisions.
func TestReportHasNoLoopAndNoLoopImportsIt(t *testing.T) {
	const report = "internal/keeper/report"
	for _, f := range repository(t) {
		if f.Test || !strings.HasPrefix(f.Package, "internal/keeper/") {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			var startsWork bool
			switch n := n.(type) {
			case *ast.ImportSpec:
				if n.Path.Value == `"stolon/`+report+`"` {
					t.Error(f.finding(n.Pos(), "only package keeper may import report; add a field to report.Sources"))
				}
			case *ast.GoStmt, *ast.SelectStmt:
				startsWork = true
			case *ast.SelectorExpr:
				startsWork = slices.Contains([]string{"Go", "Sleep", "Wait", "AfterFunc", "NewTicker"}, n.Sel.Name)
			}
			if startsWork && f.Package == report {
				t.Error(f.finding(n.Pos(), "report must neither wait nor start a goroutine; give the loop a package"))
			}
			return true
		})
	}
}
