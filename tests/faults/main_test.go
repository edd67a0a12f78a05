//go:build integration

// Package faults tests the programs under faults that require the kernel: network partitions (package
// network) and full file systems.
//
// It runs in namespaces of its own; "./test integration" runs it too.
package faults

import (
	"flag"
	"os"
	"testing"
	"time"

	"stolon/tests/harness"
)

// waitTimeout bounds the wait for a change.
const waitTimeout = 45 * time.Second

func TestMain(m *testing.M) {
	flag.Int("archive-changes", 0, `ignored; "./test integration" passes the flags of package integration here too`)
	os.Exit(harness.RunIsolated(m.Run))
}
