package archtest

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const repoRoot = "../.."

// loadOnce loads the repository for all tests.
var loadOnce = sync.OnceValues(func() ([]File, error) { return Load(repoRoot) })

// repository returns the files of the repository.
func repository(t *testing.T) []File {
	t.Helper()
	files, err := loadOnce()
	if err != nil {
		t.Fatal(err)
	}
	if len(files) < 50 {
		t.Fatalf("found only %d Go files", len(files))
	}
	return files
}

// readFile returns the content of a file, given its path in the repository.
func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(repoRoot, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// findFiles returns the paths in the repository of the files below dir whose names end with suffix.
func findFiles(t *testing.T, dir, suffix string) []string {
	t.Helper()
	var paths []string
	err := fs.WalkDir(os.DirFS(repoRoot), dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, suffix) {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// readSource returns the concatenated Go files below dir, including tests.
func readSource(t *testing.T, dir string) string {
	t.Helper()
	var source strings.Builder
	for _, path := range findFiles(t, dir, ".go") {
		source.WriteString(readFile(t, path))
	}
	return source.String()
}

// A package that was moved would otherwise lose its purity check unnoticed.
func TestPurePackagesExist(t *testing.T) {
	for _, pkg := range purePackages {
		if !slices.ContainsFunc(repository(t), func(f File) bool { return f.Package == pkg }) {
			t.Errorf("pure.txt lists %s, which doesn't exist", pkg)
		}
	}
}

func TestRepositoryFollowsTheRules(t *testing.T) {
	for _, finding := range Check(repository(t)) {
		t.Error(finding)
	}
}

func TestCheckFindsViolations(t *testing.T) {
	tests := []struct {
		pkg, source, want string // want "" when the source is fine
	}{
		{"internal/cluster", `import "time"; var _ time.Duration`, ""},
		{"internal/cluster", `import "os"`, "may do I/O"},
		{"internal/cluster", `import "go.uber.org/zap"`, "may do I/O"},
		{"internal/cluster", `import t "time"`, "rename the import"},
		{"internal/cluster", `import "net"; var _ = net.JoinHostPort`, ""},
		{"internal/cluster", `import "net"; var _ = net.Dial`, "net.Dial"},
		{"internal/cluster", `import "stolon/internal/mono"; var _ mono.Time`, ""},
		{"internal/cluster", `import "stolon/internal/mono"; var _ = mono.Now`, "mono.Now"},
		{"internal/cluster", `import "fmt"; func f() { fmt.Println() }`, "fmt.Println"},
		{"internal/cluster", `import "time"; func f() { _ = time.Now() }`, "time.Now"},
		{"internal/cluster", `import "time"; func f(time options) { time.After() }`, ""},
		{"internal/cluster", `func f() { go f() }`, "goroutine"},
		{"internal/cluster", `import "stolon/internal/store"`, "not in internal/archtest/pure.txt"},
		{"internal/sentinel", `import "os"`, ""},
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
