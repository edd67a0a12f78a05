//go:build integration

package integration

import (
	"flag"
	"os"
	"testing"

	"stolon/tests/harness"
)

// defaultParallelism is the default of -parallel. It exceeds the number of cores because the tests
// mostly wait.
const defaultParallelism = "6"

// TestMain re-executes the tests as an ordinary user if "go test" runs as root.
func TestMain(m *testing.M) {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		if err := flag.Set("test.parallel", defaultParallelism); err != nil {
			panic("integration: " + err.Error())
		}
	}
	for variable, file := range map[string]string{
		alertRules: "examples/monitoring/alerts.yaml",
		dashboard:  "examples/monitoring/dashboard.json",
		storePage:  "doc/internals/store.md",
	} {
		if text, err := os.ReadFile("../../" + file); err == nil {
			os.Setenv(variable, string(text)) // the tests run elsewhere
		}
	}
	os.Exit(harness.RunUnprivileged(m.Run))
}
