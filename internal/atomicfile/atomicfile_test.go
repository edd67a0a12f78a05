package atomicfile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReplaceLeavesOneCompleteFile(t *testing.T) {
	dir := t.TempDir()
	for _, content := range []string{"old and longer", "new"} {
		if err := Replace(dir, "a", content); err != nil {
			t.Fatal(err)
		}
		if err := Sync(dir); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(filepath.Join(dir, "a"))
		if err != nil || string(got) != content {
			t.Errorf("read %q, %v, want %q", got, err, content)
		}
	}
	if i, err := os.Stat(filepath.Join(dir, "a")); err != nil || i.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", i.Mode(), err)
	}
	// A directory can't be replaced: it stays, and the temporary file is removed.
	if err := os.Mkdir(filepath.Join(dir, "d"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := Replace(dir, "d", ""); err == nil {
		t.Error("a directory was replaced by a file")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 2 {
		t.Errorf("%d entries are left, %v", len(left), err)
	}
}

func TestSaveReplacesFileWithMode0600(t *testing.T) {
	dir := t.TempDir()
	f := Dir(dir)
	if b, err := f.Load("dbstate"); b != nil || err != nil {
		t.Errorf("Load of a missing file = %q, %v", b, err)
	}
	for _, text := range []string{"one", "two"} {
		if err := f.Save("dbstate", []byte(text)); err != nil {
			t.Fatal(err)
		}
		if b, err := f.Load("dbstate"); string(b) != text || err != nil {
			t.Errorf("Load = %q, %v, want %q", b, err, text)
		}
	}
	info, err := os.Stat(filepath.Join(dir, "dbstate"))
	if err != nil || info.Mode() != 0o600 {
		t.Errorf("mode %v, %v, want 0600", info.Mode(), err)
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("left behind: %v", entries)
	}
}
