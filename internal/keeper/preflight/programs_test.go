package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// fakeBinDir returns a directory of PostgreSQL programs that only print their version.
func fakeBinDir(t *testing.T, version, missing string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range requiredPrograms {
		if name == missing {
			continue
		}
		script := fmt.Appendf(nil, "#!/bin/sh\necho '%s'\n", version)
		if err := os.WriteFile(filepath.Join(dir, name), script, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestPrograms(t *testing.T) {
	tests := []struct{ version, missing, err string }{
		{"postgres (PostgreSQL) 13.1", "", ""},
		{"postgres (PostgreSQL) 18beta1", "", ""},
		{"postgres (PostgreSQL) 12.22", "", "upgrade_legacy.md#postgresql-12-or-older"},
		{"postgres (PostgreSQL) 9.4.26", "pg_rewind", "upgrade_legacy.md#postgresql-12-or-older"},
		{"postgres (PostgreSQL) 20.0", "", "20"},
		{"something else", "", "cannot determine the version of PostgreSQL in "},
		{"postgres (PostgreSQL) 15.1", "initdb", "program initdb is not in /"},
		{"postgres (PostgreSQL) 15.1", "postgres", "program postgres is not in /"},
	}
	for _, tt := range tests {
		c := validConfig()
		c.DataDir, c.BinDir = t.TempDir(), fakeBinDir(t, tt.version, tt.missing)
		err := c.checkPrograms(t.Context())
		if !errorMatches(err, tt.err, "--pg-bin-path") {
			t.Errorf("checkPrograms with %q, without %q = %v, want %q and the flag", tt.version, tt.missing, err, tt.err)
		}
	}
	t.Setenv("PATH", fakeBinDir(t, "postgres (PostgreSQL) 15.1", "pg_rewind"))
	c := validConfig()
	c.DataDir = t.TempDir()
	if err := c.checkPrograms(t.Context()); !errorMatches(err, "pg_rewind is not in $PATH; --pg-bin-path must") {
		t.Errorf("checkPrograms = %v", err)
	}
}
