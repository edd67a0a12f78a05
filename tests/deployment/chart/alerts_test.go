//go:build integration

package chart

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

const alerts = "../../../examples/monitoring/alerts.yaml"

// TestAlertsAreGeneratedFromTheExample checks the chart's copy of the rules. Helm reads no file outside a chart, except
// through a symbolic link, which it reports in each command.
func TestAlertsAreGeneratedFromTheExample(t *testing.T) {
	rules, err := os.ReadFile(alerts)
	if err != nil {
		t.Fatal(err)
	}
	_, groups, _ := strings.Cut(string(rules), "\ngroups:")
	const header = "# Generated from examples/monitoring/alerts.yaml. Don't edit: see ../README.md.\n"
	wantGenerated(t, chart+"/alerts.yaml", header+"groups:"+groups)
}

// TestAlertsFire runs testdata/alerts_test.yaml against the PrometheusRule.
func TestAlertsFire(t *testing.T) {
	harness.RequireProgram(t, "promtool")
	const values = "podMonitor.enabled=true prometheusRule.enabled=true backup.enabled=true backup.existingClaim=c"
	out, err := helm(t, withValues(values,
		"template", "db", chart, "--namespace", "shop", "--show-only", "templates/prometheus-rule.yaml")...)
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, out)
	}
	_, rules, _ := strings.Cut(out, "\nspec:\n")

	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "rules.yaml"), []byte(rules), 0o644); err != nil {
		t.Fatal(err)
	}
	promtool := exec.CommandContext(t.Context(), "promtool", "test", "rules", filepath.Join(dir, "alerts_test.yaml"))
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
