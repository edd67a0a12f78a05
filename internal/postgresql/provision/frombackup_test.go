package provision

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/testutil"
)

func TestResyncFromBackupLeavesNoOldFiles(t *testing.T) {
	for name, c := range map[string]struct{ before, wantRuns string }{
		"a delta restore":               {"find %d -mindepth 1 -delete", "x"},
		"a command that only adds":      {"true", "xx"},
		"a command that refuses to run": {`test -z "$(ls -A %d)"`, "xx"},
	} {
		t.Run(name, func(t *testing.T) {
			options := testutil.Options(t)
			options.WALDir = t.TempDir()
			p := newProvisioner(t, options)
			backup, runs := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "runs")
			testutil.DataDir(t, backup, 6)
			testutil.DataDir(t, p.dir.Path(), 1)
			testutil.Must(t, fileutil.WriteFile(p.layout.Path("base/1.1"), "a segment that was truncated since"))

			command := "printf x >>" + runs + "; " + c.before + " && cp -R " + backup + "/. %d"
			testutil.Must(t, p.ResyncFromBackup(t.Context(), command, "id", nil))

			status, err := p.dir.Inspect(t.Context())
			if err != nil || status.Incomplete || status.BackupID != "id" || !status.StandbySignal {
				t.Errorf("got %+v, %v, want a complete standby with its ID", status, err)
			}
			if got, _ := fileutil.ReadOptional(runs); got != c.wantRuns || fileutil.Exists(p.layout.Path("base/1.1")) {
				t.Errorf("got runs %q, want %q, and no old file", got, c.wantRuns)
			}
			if target, _ := os.Readlink(p.layout.Path("pg_wal")); filepath.Dir(target) != options.WALDir {
				t.Errorf("pg_wal links to %q, want a directory in %s", target, options.WALDir)
			}
		})
	}
}

func TestFailedStandbyRestoreIsIncomplete(t *testing.T) {
	p := newProvisioner(t, testutil.Options(t))
	backup := filepath.Join(t.TempDir(), "backup")
	testutil.DataDir(t, backup, 6)

	restoreErr := p.ResyncFromBackup(t.Context(), "cp -R "+backup+"/. %d; exit 1", "id", nil)
	if status, err := p.dir.Inspect(t.Context()); restoreErr == nil || err != nil || !status.Incomplete {
		t.Errorf("after the error %v: got %+v, %v, want incomplete data", restoreErr, status, err)
	}
}

func TestRestoreMustNotOverwriteKeptTablespaces(t *testing.T) {
	p := newProvisioner(t, testutil.Options(t))
	testutil.DataDir(t, p.dir.Path(), 1)
	testutil.Must(t, os.Symlink(t.TempDir(), p.layout.Path("pg_tblspc/16400")))

	testutil.Must(t, p.CheckResyncFromBackup(nil, true))
	if p.CheckResyncFromBackup(nil, false) == nil {
		t.Error("a restore is allowed although the data that is to be set aside has a tablespace")
	}
	_, err := p.SetAside(t.Context(), "")
	testutil.Must(t, err)
	if p.CheckResyncFromBackup(nil, true) == nil {
		t.Error("a restore is allowed although data that was set aside has a tablespace")
	}
}
