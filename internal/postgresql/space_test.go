package postgresql

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestTheSizeOfACopyIsAGuessWhileItsSourceIsAway(t *testing.T) {
	i := instance(t)
	dataDir(t, i.o.DataDir, 1)
	s, err := i.EstimateSpace(context.Background(), Source{Host: t.TempDir(), Port: "5432", User: "su"}) // no socket is there
	if err != nil || !s.Guessed || s.Needed != s.Own || s.Own == 0 {
		t.Errorf("Space = %+v, %v, want a guess", s, err)
	}
}

// What an interrupted copy or removal has left takes no room from the next copy;
// otherwise that is refused for ever.
func TestLeftoversMakeRoomForACopy(t *testing.T) {
	i := instance(t)
	i.o.WALDir = filepath.Join(t.TempDir(), "wal")
	must(t, os.MkdirAll(i.o.WALDir, 0o700))
	from := Source{Host: t.TempDir(), Port: "5432", User: "su"}
	_, err := i.elsewhere(context.Background(), from)
	must(t, err)
	leftovers := []string{"postgres.new", "postgres.new.removed", "postgres.removed", "postgres.aside.removed", "postgres.aside.3.removed"}
	kept := []string{"postgres", "postgres.aside", "postgres.mine.removed", "other.removed"}
	for _, name := range slices.Concat(leftovers, kept) {
		must(t, os.MkdirAll(filepath.Join(i.beside(name), "base"), 0o700))
	}
	if _, err := i.EstimateSpace(context.Background(), from); err != nil {
		t.Fatal(err)
	}
	for _, name := range leftovers {
		if exists(i.beside(name)) {
			t.Errorf("%s is still there", name)
		}
	}
	for _, name := range kept {
		if !exists(i.beside(name)) {
			t.Errorf("%s is gone", name)
		}
	}
	if left, _ := os.ReadDir(i.o.WALDir); len(left) > 0 || exists(i.madeFile()) {
		t.Errorf("the WAL of the interrupted copy is still there: %v", left)
	}
}

func TestAMountPointIsNotMovable(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{dir, filepath.Join(dir, "missing")} {
		if err := movable(path); err != nil {
			t.Errorf("movable(%s) = %v", path, err)
		}
	}
	if err := movable("/proc"); err == nil || !strings.Contains(err.Error(), "mount the file system at /, and move what is in it to /proc") {
		t.Errorf("movable(/proc) = %v", err)
	}
}
