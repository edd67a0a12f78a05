package upgrade

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/provision"
)

func newUpgrader(t *testing.T) *Upgrader {
	o := testutil.Options(t)
	tracker, programs := proc.NewTracker(o.DataDir), proc.NewRunner(o.BinDir)
	provisioner := provision.New(o, tracker, programs, datadir.New(o, tracker, programs, nil), nil)
	return New(o, tracker, programs, Instance{SetAside: provisioner.SetAside})
}

func TestLinkedDataIsNotRestoredAfterInstall(t *testing.T) {
	const shutDown = 1
	for _, installed := range []bool{false, true} {
		u := newUpgrader(t)
		old := u.layout.OldVersionDir()
		testutil.Must(t, os.RemoveAll(u.dir.Path()))
		testutil.DataDir(t, old, shutDown)
		testutil.DataDir(t, u.layout.NewVersionDir(), shutDown)
		testutil.Must(t, os.Rename(filepath.Join(old, layout.ControlFile), filepath.Join(old, disabledControlFile)))

		if installed {
			testutil.Must(t, u.Install(t.Context()))
			testutil.Must(t, u.Install(t.Context()))
			testutil.Must(t, os.RemoveAll(u.dir.Path()))
		}
		testutil.Must(t, u.Undo(t.Context()))
		restored, err := u.RevertToOld(t.Context(), "7654321098765432109")
		if err != nil || restored == installed {
			t.Errorf("installed %t: got restored %t, %v", installed, restored, err)
		}
	}
}

func TestUndoCompletesAnInterruptedInstall(t *testing.T) {
	const shutDown = 1
	for _, hasRun := range []bool{false, true} {
		u := newUpgrader(t)
		old := u.layout.OldVersionDir()
		testutil.Must(t, os.RemoveAll(u.dir.Path()))
		testutil.DataDir(t, u.layout.NewVersionDir(), shutDown)
		if hasRun {
			testutil.DataDir(t, old, shutDown)
			testutil.Must(t, os.Remove(filepath.Join(old, layout.ControlFile)))
		}

		testutil.Must(t, u.Undo(t.Context()))
		if got := fileutil.Exists(u.dir.Path()); got != hasRun {
			t.Errorf("pg_upgrade has run: %t; the new version is in place: got %t, want %[1]t", hasRun, got)
		}
	}
}

func TestKeeperWithOneInstallationKeepsAnOperatorsDirectory(t *testing.T) {
	u := newUpgrader(t)
	testutil.Must(t, os.Mkdir(u.layout.NewVersionDir(), 0o700))

	testutil.Must(t, u.RemovePrepared(t.Context()))
	if !fileutil.Exists(u.layout.NewVersionDir()) {
		t.Errorf("%s was removed, although no check can have created it", u.layout.NewVersionDir())
	}
}
