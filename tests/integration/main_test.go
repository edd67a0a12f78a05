//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"stolon/tests/lib/harness"
)

// TestMain re-executes the tests as an ordinary user if "go test" runs as root.
func TestMain(m *testing.M) {
	harness.SetDefaultParallelism(3)
	for variable, file := range map[string]string{
		alertRules: "examples/monitoring/alerts.yaml",
		dashboard:  "examples/monitoring/dashboard.json",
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
	removeCopy, err := copyRepository()
	if err != nil {
		fmt.Fprintln(os.Stderr, "copy doc/ and examples/:", err)
		os.Exit(2)
	}

	code := harness.RunUnprivileged(m.Run)
	removeCopy()
	os.Exit(code)
}
