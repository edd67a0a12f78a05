package archtest

import (
	"go/ast"
	"slices"
)

// realTimePackages are the tests that run against real servers.
var realTimePackages = []string{"tests/integration", "tests/harness", "tests/servers"}

// allowedSleeps are the functions that must let time pass, with the reason.
var allowedSleeps = map[string]string{
	"TestIdleClusterIsQuiet":                "asserts that nothing happens",
	"TestUnknownFormatVersionIsNotModified": "asserts that nothing happens",
	"TestFrozenProxyFencesOnResume":         "how long the proxy is frozen",
	"TestSentinelLeaderFailover":            "lets the follower enter the election",
	"TestEtcdWatchSurvivesCompaction":       "how long etcd is frozen",
	"awaitTokenExpiry":                      "waits for a token to expire",
}

// checkSleeps returns the calls of time.Sleep that are not part of a polling loop.
func checkSleeps(f File) []Finding {
	if !slices.Contains(realTimePackages, f.Package) {
		return nil
	}

	var findings []Finding
	for _, decl := range f.AST.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || fn.Body == nil || allowedSleeps[fn.Name.Name] != "" {
			continue
		}
		ast.Inspect(fn.Body, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ForStmt:
				return false
			case *ast.RangeStmt:
				return n.Key != nil // "for range 1000" is a polling loop
			case *ast.SelectorExpr:
				if pkg, ok := n.X.(*ast.Ident); ok && pkg.Name == "time" && n.Sel.Name == "Sleep" {
					findings = append(findings, f.finding(n.Pos(),
						"%s sleeps; wait for a condition, or add it to allowedSleeps in internal/archtest", fn.Name.Name))
				}
			}
			return true
		})
	}
	return findings
}
