package archtest

import (
	"go/parser"
	"go/token"
	"strings"
	"sync"
	"testing"
)

// loadOnce loads the repository for all tests.
var loadOnce = sync.OnceValues(func() ([]File, error) { return Load("../..") })

// repository returns the files of the repository.
func repository(t *testing.T) []File {
	t.Helper()
	files, err := loadOnce()
	if err != nil {
		t.Fatal(err)
	}
	if len(files) < 50 {
		t.Fatalf("only %d files found: the rules looked at nothing", len(files))
	}
	return files
}

func TestRepositoryKeepsTheRules(t *testing.T) {
	for _, finding := range Check(repository(t)) {
		t.Error(finding)
	}
}

func TestRulesCanFail(t *testing.T) {
	tests := []struct {
		pkg, source, want string // want "" when the source is fine
	}{
		{"internal/cluster", `import "time"; var _ time.Duration`, ""},
		{"internal/cluster", `import "os"`, "does no I/O"},
		{"internal/cluster", `import "go.uber.org/zap"`, "does no I/O"},
		{"internal/cluster", `import t "time"`, "by its own name"},
		{"internal/proxy/decide", `import "net"; var _ = net.JoinHostPort`, ""},
		{"internal/proxy/decide", `import "net"; var _ = net.Dial`, "net.Dial"},
		{"internal/cluster", `import "fmt"; func f() { fmt.Println() }`, "fmt.Println"},
		{"internal/keeper/reconcile", `import "time"; func f() { _ = time.Now() }`, "time.Now"},
		{"internal/keeper/reconcile", `import "time"; func f(time options) { time.After() }`, ""},
		{"internal/keeper/reconcile", `func f() { go f() }`, "goroutine"},
		{"internal/keeper/reconcile", `import "stolon/internal/store"`, "pure ones only"},
		{"internal/keeper", `import "stolon/internal/sentinel/plan"`, "meet only in the store"},
		{"internal/keeper", `import "stolon/internal/keeper/reconcile"`, ""},
		{"internal/keeper", `import "os/exec"`, "only internal/postgresql"},
		{"internal/postgresql", `import "os/exec"`, ""},
		{"internal/sentinel", `import "go.etcd.io/etcd/client/v3"`, "only internal/store/kv/etcd"},
		{"internal/sentinel", `import "stolon/internal/store/kv/memory"`, "may import internal/store/kv/memory"},
		{"internal/sentinel", `func init() {}`, "no init functions"},
		{"internal/sentinel", "func f() {\n" + strings.Repeat("\n", 98) + "}", ""},
		{"internal/sentinel", "func f() {\n" + strings.Repeat("\n", 99) + "}", "has 101 lines"},
		{"internal/sentinel", strings.Repeat("\n", 599) + "type x int", ""},
		{"internal/sentinel", strings.Repeat("\n", 600) + "type x int", "split it"},
		{"internal/sentinel", "func read() {}; func ready() {}", ""},
		{"internal/sentinel", "func Read() {}; type t int; func (t) read() {}", "read and Read differ by a capital only"},
		{"internal/sentinel", "\n// f reports whether it is so.\nfunc f() bool { return true }", ""},
		{"internal/sentinel", "\n// f: it is so.\nfunc f() bool { return true }", `begins with "f"`},
		{"internal/sentinel", "\n// A t is so.\ntype t struct {\n// f tells that it is so.\nf bool }", ""},
		{"internal/sentinel", "\ntype t struct {\n// f: it is so.\nf bool }", `the comment of f is a sentence`},
		{"internal/sentinel", "\n// t: it is so.\ntype t int", `the comment of t is a sentence`},
		{"tests/integration", "\n// TestX: it is so.\nfunc TestX() {}", `the comment of TestX is a sentence`},
		{"tests/integration", "\n// HA-1: it is so.\nfunc TestX() {}", `with (HA-1) behind it`},
		{"internal/sentinel", "\n// it is so.\nfunc f() bool { return true }", `begins with "f"`},
		{"internal/sentinel", `var x = map[string]int{}; func f() { _ = x["a"]; x := 1; x = 2; _ = x }`, ""},
		{"internal/sentinel", `var x = map[string]int{}; func f() { x["a"] = 1 }`, "x is written"},
		{"internal/sentinel", `var x = 1; func f() { x++ }`, "x is written"},
		{"internal/sentinel", `var x = 1; func f() { g(&x) }`, "x is written"},
		{"internal/sentinel", `var x = map[int]int{}; func f() { delete(x, 1) }`, "x is written"},
		{"internal/sentinel", `var x int`, "x can change"},
		{"internal/sentinel", `import "sync"; var x = sync.Map{}`, "x can change"},
		{"internal/sentinel", `import "sync"; var x = sync.OnceFunc(func() {})`, ""},
		{"internal/sentinel", "import _ \"embed\"\n//go:embed a\nvar x []byte", ""},
		{"tests/integration", `import "time"; func TestX() { time.Sleep(1) }`, "TestX sleeps for luck"},
		{"tests/integration", `import "time"; func TestX() { for !done() { time.Sleep(1) } }`, ""},
		{"internal/proxy", `import "stolon/cmd/stolon-proxy"`, "don't know cmd/stolon-proxy"},
		{"internal/proxy", `import "stolon/tests/harness"`, "don't know tests/harness"},
	}
	for _, tt := range tests {
		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, "x.go", "package x; "+tt.source, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, f := range Check([]File{{Path: "x.go", Package: tt.pkg, AST: parsed, Fset: fset}}) {
			got += f.String() + "\n"
		}
		if (tt.want == "") != (got == "") || !strings.Contains(got, tt.want) {
			t.Errorf("Check(%s: %.40q) = %q, want %q", tt.pkg, tt.source, got, tt.want)
		}
	}
}
