package archtest

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The tests in this file check that every test is run by some job of CI, or is marked as manual. A job runs a suite, a
// suite runs packages, and a test may skip itself. They read the scripts and the code, and run none of it.

const jobsScript = "tests/ci/jobs.sh"

var (
	// scheduledJob matches an element of nightly_jobs or release_jobs, and captures the names of the job and of its suite.
	scheduledJob = regexp.MustCompile(`(?m)^\t"(\w+): (\w+).*"$`)
	// skipComment matches the comment above a call that skips a test, and captures the name of the job, if any.
	skipComment = regexp.MustCompile(`^(?:Job (\w+) runs this\.|Manual: .+)`)
)

// suiteScripts returns the text of ./test and of the scripts with which it runs tests, without comments.
func suiteScripts(t *testing.T) string {
	t.Helper()
	text := readFile(t, "test") + readFile(t, jobsScript) +
		readFile(t, "tests/setup/lint.sh") + readFile(t, "tests/setup/releases.sh")
	return regexp.MustCompile(`(?m)^\s*#.*`).ReplaceAllString(text, "")
}

// scheduledJobs returns the suite of each scheduled job, by the job's name.
func scheduledJobs(t *testing.T) map[string]string {
	t.Helper()
	jobs := map[string]string{}
	for _, m := range scheduledJob.FindAllStringSubmatch(readFile(t, jobsScript), -1) {
		jobs[m[1]] = m[2]
	}
	if len(jobs) < 10 {
		t.Fatalf("found only %d jobs in %s", len(jobs), jobsScript)
	}
	return jobs
}

// suites returns the names that the last case statement of ./test accepts.
func suites(t *testing.T) []string {
	t.Helper()
	script := readFile(t, "test")
	dispatch := script[strings.LastIndex(script, "\ncase $mode in\n")+1:]

	var names []string
	for _, m := range regexp.MustCompile(`(?m)^(\w[\w |]*)\)`).FindAllStringSubmatch(dispatch, -1) {
		names = append(names, strings.Split(m[1], " | ")...)
	}
	if len(names) < 10 {
		t.Fatalf("found only the suites %q", names)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "update" }) // it tests nothing
}

func TestEverySuiteIsInTheCatalogue(t *testing.T) {
	catalogue := readFile(t, "tests/README.md")
	for _, suite := range suites(t) {
		if suite != "default" && !regexp.MustCompile("(?m)^\\| `\\./test "+suite+"[ `]").MatchString(catalogue) {
			t.Errorf("tests/README.md has no row for ./test %s", suite)
		}
	}
}

func TestEverySuiteIsRunByAJob(t *testing.T) {
	scheduled := map[string]bool{}
	for _, suite := range scheduledJobs(t) {
		scheduled[suite] = true
	}

	scripts := suiteScripts(t)
	for _, suite := range suites(t) {
		isPartOfAnother := strings.Contains(scripts, "\ttimed "+suite+"\n")
		if !scheduled[suite] && !isPartOfAnother {
			t.Errorf("no job runs ./test %s; add one to release_jobs in %s", suite, jobsScript)
		}
	}
}

func TestEveryPackageWithTestsIsRunByASuite(t *testing.T) {
	scripts := regexp.MustCompile(`go run \S+`).ReplaceAllString(suiteScripts(t), "")
	words := strings.Fields(scripts)

	for _, f := range repository(t) {
		if len(testFunctions(f)) == 0 {
			continue
		}
		hasBuildTag := strings.HasPrefix(readFile(t, f.Path), "//go:build integration")
		isUnitTest := !hasBuildTag && !strings.HasPrefix(f.Package, "tests/")
		if !isUnitTest && !slices.Contains(words, "./"+f.Package) {
			t.Errorf("no suite of ./test runs %s", f.Path)
		}
	}
}

// A test whose condition no job fulfils would be skipped everywhere, and still count as passed.
func TestEverySkipNamesTheJobThatRunsTheTest(t *testing.T) {
	jobs := scheduledJobs(t)
	for _, f := range repository(t) {
		for _, call := range skipCalls(f) {
			m := skipComment.FindStringSubmatch(commentAbove(f, call))
			switch {
			case m == nil:
				t.Error(f.finding(call.Pos(), `write "// Job NAME runs this." or "// Manual: REASON" above the skip`))
			case m[1] != "" && jobs[m[1]] == "":
				t.Error(f.finding(call.Pos(), "%s has no job %s", jobsScript, m[1]))
			}
		}
	}
}

// Only "./test upgrade" provides the second version of PostgreSQL for all such tests, and it selects them by name.
func TestUpgradeSuiteSelectsEveryTestThatNeedsTwoVersions(t *testing.T) {
	const selection = "MajorUpgrade"
	if !strings.Contains(suiteScripts(t), " -run "+selection+" ") {
		t.Fatalf("./test upgrade doesn't select its tests with -run %s", selection)
	}

	tests := testsThatCall(t, "tests/integration", "newerPostgres")
	if len(tests) < 10 {
		t.Fatalf("found only the tests %q", tests)
	}
	for _, name := range tests {
		if !strings.Contains(name, selection) {
			t.Errorf("%s is always skipped, because its name lacks %q", name, selection)
		}
	}
}

// functions returns the functions and methods that a file declares.
func functions(f File) []*ast.FuncDecl {
	var found []*ast.FuncDecl
	for _, d := range f.AST.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok {
			found = append(found, fn)
		}
	}
	return found
}

func testFunctions(f File) []*ast.FuncDecl {
	return slices.DeleteFunc(functions(f), func(fn *ast.FuncDecl) bool {
		return !f.Test || !strings.HasPrefix(fn.Name.Name, "Test")
	})
}

// skipCalls returns the calls that skip a test, except in wrappers that are named Skip themselves.
func skipCalls(f File) []ast.Node {
	skips := []string{"Skip", "Skipf", "SkipNow"}
	var calls []ast.Node
	for _, fn := range functions(f) {
		if slices.Contains(skips, fn.Name.Name) {
			continue
		}
		for n := range ast.Preorder(fn) {
			call, isCall := n.(*ast.CallExpr)
			if !isCall {
				continue
			}
			if method, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(skips, method.Sel.Name) {
				calls = append(calls, call)
			}
		}
	}
	return calls
}

// commentAbove returns the text of the comment that ends on the line before the node, or "".
func commentAbove(f File, n ast.Node) string {
	for _, comment := range f.AST.Comments {
		if f.Fset.Position(comment.End()).Line == f.Fset.Position(n.Pos()).Line-1 {
			return comment.Text()
		}
	}
	return ""
}

// testsThatCall returns the tests of a package that use the function, directly or through other functions. Functions
// are identified by their names alone.
func testsThatCall(t *testing.T, pkg, function string) []string {
	t.Helper()
	users := map[string][]string{}
	for _, f := range repository(t) {
		if f.Package != pkg {
			continue
		}
		for _, fn := range functions(f) {
			for n := range ast.Preorder(fn.Body) {
				if name, ok := n.(*ast.Ident); ok {
					users[name.Name] = append(users[name.Name], fn.Name.Name)
				}
			}
		}
	}

	reached := []string{function}
	for i := 0; i < len(reached); i++ {
		for _, user := range users[reached[i]] {
			if !slices.Contains(reached, user) {
				reached = append(reached, user)
			}
		}
	}
	return slices.DeleteFunc(reached, func(name string) bool { return !strings.HasPrefix(name, "Test") })
}
