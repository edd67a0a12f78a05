//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/tests/lib/harness"
)

// TestMain re-executes the tests as an ordinary user if "go test" runs as root.
func TestMain(m *testing.M) {
	harness.SetDefaultParallelism(6)
	for variable, file := range map[string]string{
		alertRules:  "examples/monitoring/alerts.yaml",
		dashboard:   "examples/monitoring/dashboard.json",
		storePage:   "doc/operations/store.md",
		sitesPage:   "doc/operations/sites.md",
		installPage: "doc/getting-started/install_by_hand.md",
	} {
		if text, err := os.ReadFile("../../" + file); err == nil {
			os.Setenv(variable, string(text)) // the tests run elsewhere
		}
	}
	scripts, _ := filepath.Glob("../../examples/kubernetes/chart/files/*.sh") // a constant pattern
	for _, file := range scripts {
		if text, err := os.ReadFile(file); err == nil {
			os.Setenv(chartScriptPrefix+filepath.Base(file), string(text))
		}
	}
	os.Exit(harness.RunUnprivileged(m.Run))
}
