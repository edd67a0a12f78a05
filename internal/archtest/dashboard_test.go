package archtest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The dashboard's queries may use only documented metrics. If promtool is installed, it parses them too.
func TestDashboardQueriesAreValid(t *testing.T) {
	text, documented := readFile(t, "examples/monitoring/dashboard.json"), readFile(t, "doc/reference/metrics.md")
	type query struct{ Expr string }
	var d struct {
		Panels []struct {
			Title   string
			Targets []query
		}
		Annotations struct{ List []query }
	}
	if err := json.Unmarshal([]byte(text), &d); err != nil {
		t.Fatal(err)
	}
	queries := d.Annotations.List
	for _, p := range d.Panels {
		queries = append(queries, p.Targets...)
	}
	if len(queries) < 20 {
		t.Fatalf("the dashboard has only %d queries", len(queries))
	}
	variables := strings.NewReplacer("$cluster", "main", "$__rate_interval", "1m", "$__interval", "15s")
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, q := range queries {
		for _, name := range regexp.MustCompile(`\bstolon_\w+`).FindAllString(q.Expr, -1) {
			name = regexp.MustCompile(`_(bucket|sum|count)$`).ReplaceAllString(name, "") // histogram suffixes
			if !regexp.MustCompile("`" + name + "[`{]").MatchString(documented) {
				t.Errorf("doc/reference/metrics.md has no metric %s, as in %s", name, q.Expr)
			}
		}
		rules += fmt.Sprintf("  - {record: \"query%d\", expr: %q}\n", i, variables.Replace(q.Expr))
	}
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		return
	}
	file := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(promtool, "check", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
