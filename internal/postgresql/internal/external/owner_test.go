package external

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/proc"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// linkedTo returns a stopped instance of a new keeper, and its tablespace in location.
func linkedTo(t *testing.T, location string) (Dirs, Tablespace) {
	t.Helper()
	e := New(proc.Options{DataDir: filepath.Join(t.TempDir(), "postgres")}, nil)
	must(t,
		os.MkdirAll(e.layout.Path("pg_tblspc"), 0o700),
		os.WriteFile(e.layout.Path("PG_VERSION"), []byte("15\n"), 0o600),
		os.Symlink(location, e.layout.Path("pg_tblspc/16384")),
		os.MkdirAll(filepath.Join(location, "PG_15_202209061"), 0o700))

	tablespaces, err := e.Tablespaces()
	if err != nil || len(tablespaces) != 1 || tablespaces[0].Files == "" {
		t.Fatalf("the tablespaces are %+v, %v; want one with files", tablespaces, err)
	}
	return e, tablespaces[0]
}

func ownerOf(t *testing.T, e Dirs, space Tablespace) string {
	t.Helper()
	shared, err := e.Shared(space)
	must(t, err)
	return shared.Owner
}

// No server runs, as if the master were down or on another machine. Its files are newer than the standby's data.
func TestFilesOfAnotherInstanceAreNeitherRewoundNorRemoved(t *testing.T) {
	location := filepath.Join(t.TempDir(), "stolon_1")
	standby, space := linkedTo(t, location)
	master, _ := linkedTo(t, location)
	must(t, standby.Claim(space, false), standby.CheckRewind(), master.Claim(space, true))

	if standby.CheckRewind() == nil {
		t.Error("the standby may be rewound")
	}
	must(t, standby.RemoveDataDir(t.Context(), standby.layout.DataDir))
	if !fileutil.Exists(space.Files) || ownerOf(t, master, space) != "" {
		t.Error("the master has lost its tablespace")
	}
}

func TestOwnerOfATablespace(t *testing.T) {
	e, space := linkedTo(t, t.TempDir())
	other, _ := linkedTo(t, space.Location)
	must(t, e.Claim(space, false))
	if got := ownerOf(t, other, space); got != e.layout.DataDir {
		t.Errorf("the owner is %q, want %s", got, e.layout.DataDir)
	}

	copied, copiedSpace := linkedTo(t, t.TempDir())
	must(t, fileutil.CopySmallFile(markerOf(space.Files), markerOf(copiedSpace.Files)))
	if got := ownerOf(t, copied, copiedSpace); got != "" {
		t.Errorf("a copy of the marker names the owner %s, want none", got)
	}

	must(t, os.Rename(e.layout.DataDir, e.layout.DataDir+".old"), os.Mkdir(e.layout.DataDir, 0o700))
	if got := ownerOf(t, e, space); got != "" {
		t.Errorf("the keeper's next data directory finds the owner %s, want none", got)
	}

	must(t, os.Remove(space.Files), RemoveMarkerIfDropped(space), fileutil.RequireEmpty(space.Location))
}
