package datadir

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/wal"
)

func newWALFiles(t *testing.T) (w *WALFiles, spool string) {
	parent := filepath.Join(t.TempDir(), "with space")
	o := testutil.Options(t)
	o.DataDir = filepath.Join(parent, "postgres")
	w = newDir(t, o).WALFiles()
	spool = filepath.Join(parent, "spool")
	testutil.Must(t, errors.Join(os.MkdirAll(string(w.dir), 0o700), os.Mkdir(spool, 0o700)))
	return w, spool
}

func TestRecycledSegmentIsNotCopied(t *testing.T) {
	const size = 1 << 20
	w, spool := newWALFiles(t)
	content := make([]byte, size)
	binary.NativeEndian.PutUint64(content[8:], 3*size)

	for segment, want := range map[wal.LSN]error{3: nil, 4: fs.ErrNotExist} {
		f, _ := wal.ParseFile(wal.SegmentName(1, segment*size, size), size)
		if err := os.WriteFile(w.dir.Path(f.Name), content, 0o600); err != nil {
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
	if got, err := os.ReadFile(filepath.Join(w.layout.dataDir, "00000002.history.100%")); string(got) != "history" {
		t.Errorf("the copy in the data directory has %q, %v", got, err)
	}

	err := w.RunCommand(t.Context(), "echo hunter2; exit 3", path)
	if err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("got error %v, want the exit status without the output", err)
	}
}
