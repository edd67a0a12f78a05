//go:build integration

// Package faults tests the programs, as package integration does, under faults
// that only a kernel can make: networks that are cut (package network), and
// file systems that are full.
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

// soon is how long a change may take.
const soon = 45 * time.Second

func TestMain(m *testing.M) {
	flag.Int("archive-changes", 0, `ignored; "./test integration" passes the flags of package integration here too`)
	os.Exit(harness.Apart(m.Run))
}
