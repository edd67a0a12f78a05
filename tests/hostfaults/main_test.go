//go:build integration

// Package hostfaults tests the programs under faults that require the kernel: network partitions (package
// network), full file systems and power cuts (package powercut).
//
// It runs in namespaces of its own; "./test integration" runs it too. It needs root, or a user whom the kernel allows
// to create namespaces. Only root can cut the power, which is the only test of an fsync, because a killed process
// leaves its writes in the page cache. A sync anywhere on the machine leaves a cut nothing to lose, and the simulated
// disk has no volatile cache and tears no sector.
package hostfaults

import (
	"os"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// waitTimeout bounds the wait for a change.
const waitTimeout = 45 * time.Second

func TestMain(m *testing.M) {
	harness.SetDefaultParallelism(4)
	harness.LoadApplicationsPage()
	os.Exit(harness.RunIsolated(m.Run))
}
