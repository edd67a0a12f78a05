package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
)

func TestLinkedDataIsNotRestoredAfterInstall(t *testing.T) {
	const shutDown = 1
	for _, installed := range []bool{false, true} {
		d := newDir(t, testutil.Options(t))
		u, old := &Upgrader{Dir: d}, d.layout.oldVersionDir()
		testutil.Must(t, os.RemoveAll(d.Path()))
		testutil.DataDir(t, old, shutDown)
		testutil.DataDir(t, d.layout.newVersionDir(), shutDown)
		testutil.Must(t, os.Rename(filepath.Join(old, controlFile), filepath.Join(old, disabledControlFile)))

		if installed {
			testutil.Must(t, u.Install(t.Context()))
			testutil.Must(t, u.Install(t.Context()))
			testutil.Must(t, os.RemoveAll(d.Path()))
		}
		testutil.Must(t, u.Undo(t.Context()))
		restored, err := u.RestoreOld(t.Context(), "7654321098765432109")
		if err != nil || restored == installed {
			t.Errorf("installed %t: got restored %t, %v", installed, restored, err)
		}
	}
}

func TestUndoCompletesAnInterruptedInstall(t *testing.T) {
	const shutDown = 1
	for _, hasRun := range []bool{false, true} {
		d := newDir(t, testutil.Options(t))
		old := d.layout.oldVersionDir()
		testutil.Must(t, os.RemoveAll(d.Path()))
		testutil.DataDir(t, d.layout.newVersionDir(), shutDown)
		if hasRun {
			testutil.DataDir(t, old, shutDown)
			testutil.Must(t, os.Remove(filepath.Join(old, controlFile)))
		}

		testutil.Must(t, (&Upgrader{Dir: d}).Undo(t.Context()))
		if got := exists(d.Path()); got != hasRun {
			t.Errorf("pg_upgrade has run: %t; the new version is in place: got %t, want %[1]t", hasRun, got)
		}
	}
}

func TestKeeperWithOneInstallationKeepsAnOperatorsDirectory(t *testing.T) {
	d := newDir(t, testutil.Options(t))
	testutil.Must(t, os.Mkdir(d.layout.newVersionDir(), 0o700))

	testutil.Must(t, (&Upgrader{Dir: d}).RemovePrepared(t.Context()))
	if !exists(d.layout.newVersionDir()) {
		t.Errorf("%s was removed, although no check can have created it", d.layout.newVersionDir())
	}
}
