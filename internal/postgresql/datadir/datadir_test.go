package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

func newDir(t *testing.T, o proc.Options) *Dir {
	t.Helper()
	return New(o, proc.NewTracker(o.DataDir), proc.NewRunner(o.BinDir), nil)
}

// protocol.md K34.
func TestIsCrashedPrimary(t *testing.T) {
	for name, tt := range map[string]struct {
		state    uint32
		isBackup bool
		want     bool
	}{
		"crashed primary":            {state: 6, want: true},
		"interrupted crash recovery": {state: 4, want: true},
		"backup of a primary":        {state: 6, isBackup: true},
		"stopped primary":            {state: 1},
		"stopped standby":            {state: 2},
		"crashed standby":            {state: 5},
	} {
		o := testutil.Options(t)
		testutil.DataDir(t, o.DataDir, tt.state)
		if tt.isBackup {
			testutil.Must(t, os.WriteFile(filepath.Join(o.DataDir, layout.BackupLabel), nil, 0o600))
		}
		d := newDir(t, o)
		status, err := d.ReadFiles()
		testutil.Must(t, err)
		if got := d.isCrashedPrimary(status.State); got != tt.want {
			t.Errorf("%s: isCrashedPrimary = %t, want %t", name, got, tt.want)
		}
	}
}
