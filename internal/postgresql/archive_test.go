package postgresql

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/wal"
)

func newWALFiles(t *testing.T) (w *WALFiles, spool string) {
	dir := filepath.Join(t.TempDir(), "with space")
	spool = filepath.Join(dir, "spool")
	i, err := New(Options{DataDir: filepath.Join(dir, "postgres"), Superuser: "postgres", Port: "5432"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { i.Close() })
	if err := errors.Join(os.MkdirAll(i.walDir(), 0o700), os.Mkdir(spool, 0o700)); err != nil {
		t.Fatal(err)
	}
	return i.WALFiles(), spool
}

func TestRecycledSegmentIsNotCopied(t *testing.T) {
	const size = 1 << 20
	w, spool := newWALFiles(t)
	content := make([]byte, size)
	binary.NativeEndian.PutUint64(content[8:], 3*size)

	for segment, want := range map[wal.LSN]error{3: nil, 4: fs.ErrNotExist} {
		f, _ := wal.ParseFile(wal.SegmentName(1, segment*size, size), size)
		if err := os.WriteFile(w.path(f.Name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(spool, f.Name)
		if err := w.Copy(f, path); !errors.Is(err, want) || exists(path) != (want == nil) {
			t.Errorf("Copy of %s: %v, and the copy exists: %t; want %v", f.Name, err, exists(path), want)
		}
	}
}

func TestArchiveCommandRunsAsInPostgreSQL(t *testing.T) {
	w, spool := newWALFiles(t)
	path := filepath.Join(spool, "00000002.history")
	if err := os.WriteFile(path, []byte("history"), 0o600); err != nil {
		t.Fatal(err)
	}

	if err := w.RunCommand(t.Context(), "cp %p %f.100%%", path); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(w.i.o.DataDir, "00000002.history.100%")); string(got) != "history" {
		t.Errorf("the copy in the data directory has %q, %v", got, err)
	}

	err := w.RunCommand(t.Context(), "echo hunter2; exit 3", path)
	if err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("got error %v, want the exit status without the output", err)
	}
}
