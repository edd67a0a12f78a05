//go:build integration

// Package integration tests the programs with real PostgreSQL and a real store, as black boxes:
// through their flags, the store, SQL and their logs. tests/SCENARIOS.md maps scenarios to tests.
//
// "./test integration" builds everything and runs this package as an ordinary user, because PostgreSQL
// refuses to run as root. Start with failover_basic_test.go. Package harness starts the clusters.
package integration

import (
	"os"
	"path/filepath"
)

// The programs under test. Environment variables can select other binaries.
var programs = struct{ ctl, pgbin string }{
	ctl:   program("STCTL_BIN", "stolonctl"),
	pgbin: os.Getenv("PGBIN"),
}

func program(env, name string) string {
	if p := os.Getenv(env); p != "" {
		return p
	}
	return filepath.Join("..", "..", "bin", name)
}
