package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
)

func TestRestoreStandbyLeavesNoOldFiles(t *testing.T) {
	for name, c := range map[string]struct{ before, wantRuns string }{
		"a delta restore":               {"find %d -mindepth 1 -delete", "x"},
		"a command that only adds":      {"true", "xx"},
		"a command that refuses to run": {`test -z "$(ls -A %d)"`, "xx"},
	} {
		t.Run(name, func(t *testing.T) {
			options := testutil.Options(t)
			options.WALDir = t.TempDir()
			d := newDir(t, options)
			backup, runs := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "runs")
			testutil.DataDir(t, backup, 6)
			testutil.DataDir(t, d.Path(), 1)
			testutil.Must(t, writeFile(d.layout.path("base/1.1"), "a segment that was truncated since"))

			command := "printf x >>" + runs + "; " + c.before + " && cp -R " + backup + "/. %d"
			testutil.Must(t, d.RestoreStandby(t.Context(), command, "id", nil))

			status, err := d.Inspect(t.Context())
			if err != nil || status.Incomplete || status.BackupID != "id" || !status.StandbySignal {
				t.Errorf("got %+v, %v, want a complete standby with its ID", status, err)
			}
			if got, _ := readOptional(runs); got != c.wantRuns || exists(d.layout.path("base/1.1")) {
				t.Errorf("got runs %q, want %q, and no old file", got, c.wantRuns)
			}
			if target, _ := os.Readlink(d.layout.path("pg_wal")); filepath.Dir(target) != options.WALDir {
				t.Errorf("pg_wal links to %q, want a directory in %s", target, options.WALDir)
			}
		})
	}
}

func TestFailedStandbyRestoreIsIncomplete(t *testing.T) {
	d := newDir(t, testutil.Options(t))
	backup := filepath.Join(t.TempDir(), "backup")
	testutil.DataDir(t, backup, 6)

	restoreErr := d.RestoreStandby(t.Context(), "cp -R "+backup+"/. %d; exit 1", "id", nil)
	if status, err := d.Inspect(t.Context()); restoreErr == nil || err != nil || !status.Incomplete {
		t.Errorf("after the error %v: got %+v, %v, want incomplete data", restoreErr, status, err)
	}
}

func TestRestoreMustNotOverwriteKeptTablespaces(t *testing.T) {
	d := newDir(t, testutil.Options(t))
	testutil.DataDir(t, d.Path(), 1)
	testutil.Must(t, os.Symlink(t.TempDir(), d.layout.path("pg_tblspc/16400")))

	testutil.Must(t, d.CheckRestore(nil, true))
	if d.CheckRestore(nil, false) == nil {
		t.Error("a restore is allowed although the data that is to be set aside has a tablespace")
	}
	_, err := d.SetAside(t.Context(), "")
	testutil.Must(t, err)
	if d.CheckRestore(nil, true) == nil {
		t.Error("a restore is allowed although data that was set aside has a tablespace")
	}
}
