package archtest

import (
	"flag"
	"fmt"
	"go/ast"
	"go/token"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"stolon/internal/doctest"
)

var update = flag.Bool("update", false, "rewrite the table of metrics in doc/reference/metrics.md")

// A metric is a row of the table.
type metric struct {
	name, help string
	labels     []string
}

// The table is derived from the source, because many metrics exist only in some states of a cluster.
func TestMetricsAreDocumented(t *testing.T) {
	var rows []string
	for _, f := range repository(t) {
		if f.Test || strings.HasPrefix(f.Package, "tests/") || !importsPrometheus(f) {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) == 0 {
				return true
			}
			m, found := declaredMetric(call)
			if found && (!strings.HasPrefix(m.name, "stolon_") || m.help == "") {
				t.Error(f.finding(call.Pos(), "write the full name and the help of a metric as string literals"))
			} else if found {
				rows = append(rows, m.row())
			}
			return true
		})
	}
	if len(rows) < 40 {
		t.Fatalf("found only %d metrics", len(rows))
	}

	slices.Sort(rows)
	table := "| metric | meaning |\n|---|---|\n" + strings.Join(rows, "")
	doctest.Section(t, filepath.Join(repoRoot, "doc/reference/metrics.md"), "metrics", table, *update)
}

func (m metric) row() string {
	name := m.name
	if len(m.labels) > 0 {
		name += "{" + strings.Join(m.labels, ",") + "}"
	}
	return fmt.Sprintf("| `%s` | %s |\n", name, m.help)
}

func importsPrometheus(f File) bool {
	return slices.ContainsFunc(f.AST.Imports, func(i *ast.ImportSpec) bool {
		return stringValue(i.Path) == "github.com/prometheus/client_golang/prometheus"
	})
}

// declaredMetric recognizes the calls New(prometheus.XOpts{...}, labels) and helper("stolon_...", help, labels...).
func declaredMetric(call *ast.CallExpr) (m metric, found bool) {
	if name := stringValue(call.Args[0]); strings.HasPrefix(name, "stolon_") && len(call.Args) > 1 {
		return metric{name, stringValue(call.Args[1]), stringValues(call.Args[2:])}, true
	}

	opts, ok := call.Args[0].(*ast.CompositeLit)
	if !ok {
		return metric{}, false
	}
	kind, ok := opts.Type.(*ast.SelectorExpr)
	if !ok {
		return metric{}, false
	}
	fields := map[string]ast.Expr{}
	for _, element := range opts.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			fields[fmt.Sprint(pair.Key)] = pair.Value
		}
	}
	if _, inHelper := fields["Name"].(*ast.Ident); inHelper || fields["Help"] == nil {
		return metric{}, false
	}

	m = metric{name: stringValue(fields["Name"]), help: stringValue(fields["Help"])}
	m.labels = stringValues(append([]ast.Expr{fields["ConstLabels"]}, call.Args[1:]...))
	if kind.Sel.Name == "HistogramOpts" {
		m.help += " A histogram."
	}
	return m, true
}

// stringValue returns the value of a string literal or a sum of them, and "" for any other expression.
func stringValue(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if value, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
			return value
		}
	case *ast.BinaryExpr:
		if left, right := stringValue(e.X), stringValue(e.Y); left != "" && right != "" {
			return left + right
		}
	}
	return ""
}

// stringValues returns the string literals among the expressions, including elements of slices and keys of maps.
func stringValues(expressions []ast.Expr) []string {
	var values []string
	for _, e := range expressions {
		switch e := e.(type) {
		case *ast.CompositeLit:
			values = append(values, stringValues(e.Elts)...)
		case *ast.KeyValueExpr:
			values = append(values, stringValue(e.Key))
		case *ast.BasicLit:
			values = append(values, stringValue(e))
		}
	}
	return values
}
