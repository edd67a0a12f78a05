package provision

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/testutil"
)

func TestSpaceIsEstimatedIfSourceIsDown(t *testing.T) {
	p := newProvisioner(t, testutil.Options(t))
	testutil.DataDir(t, p.dir.Path(), 1)
	// no socket is there
	s, err := p.EstimateSpace(t.Context(), postgresql.Source{Host: t.TempDir(), Port: "5432",
		User: "su"})
	testutil.Must(t, err)
	if !s.Estimated || s.Needed != s.Current || s.Current == 0 {
		t.Errorf("EstimateSpace = %+v, want an estimate", s)
	}
}

// The remains of an interrupted base backup or removal must not count as used space, or the next base
// backup would never fit.
func TestEstimateSpaceRemovesLeftovers(t *testing.T) {
	o := testutil.Options(t)
	o.WALDir = filepath.Join(t.TempDir(), "wal")
	p := newProvisioner(t, o)
	testutil.Must(t, os.MkdirAll(o.WALDir, 0o700))
	from := postgresql.Source{Host: t.TempDir(), Port: "5432", User: "su"}
	_, err := p.external.PrepareBackup(t.Context(), nil)
	testutil.Must(t, err)
	leftovers := []string{
		"postgres.new", "postgres.new.removed", "postgres.removed", "postgres.aside.removed", "postgres.aside.3.removed",
	}
	kept := []string{"postgres", "postgres.aside", "postgres.mine.removed", "other.removed"}
	for _, name := range slices.Concat(leftovers, kept) {
		testutil.Must(t, os.MkdirAll(filepath.Join(p.layout.Sibling(name), "base"), 0o700))
	}
	if _, err := p.EstimateSpace(t.Context(), from); err != nil {
		t.Fatal(err)
	}
	for _, name := range leftovers {
		if fileutil.Exists(p.layout.Sibling(name)) {
			t.Errorf("%s is still there", name)
		}
	}
	for _, name := range kept {
		if !fileutil.Exists(p.layout.Sibling(name)) {
			t.Errorf("%s is gone", name)
		}
	}
	if left, _ := os.ReadDir(o.WALDir); len(left) > 0 || fileutil.Exists(p.layout.ExternalList()) {
		t.Errorf("the WAL of the interrupted base backup is still there: %v", left)
	}
}

func TestMountPointIsNotMovable(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{dir, filepath.Join(dir, "missing")} {
		if err := fileutil.RequireMovable(path); err != nil {
			t.Errorf("requireMovable(%s) = %v", path, err)
		}
	}
	err := fileutil.RequireMovable("/proc")
	if err == nil || !strings.Contains(err.Error(), "mount the file system at /, and move its content to /proc") {
		t.Errorf("requireMovable(/proc) = %v", err)
	}
}
