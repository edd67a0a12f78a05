//go:build integration

// Package hostfaults tests the programs under faults that require the kernel: network partitions (package
// network), full file systems and power cuts (package powercut).
//
// It runs in namespaces of its own; "./test integration" runs it too.
package hostfaults

import (
	"os"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// waitTimeout bounds the wait for a change.
const waitTimeout = 45 * time.Second

// applicationsPage is the environment variable with the text of doc/getting-started/applications.md.
const applicationsPage = "STOLON_TEST_APPLICATIONS_PAGE"

func TestMain(m *testing.M) {
	harness.SetDefaultParallelism(4)
	if text, err := os.ReadFile("../../doc/getting-started/applications.md"); err == nil {
		os.Setenv(applicationsPage, string(text)) // the tests run elsewhere
	}
	os.Exit(harness.RunIsolated(m.Run))
}
