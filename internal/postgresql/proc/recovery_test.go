package proc

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOpenFilesShowThePositionOfRecovery(t *testing.T) {
	const segment = "000000010000000000000003"
	dir := t.TempDir()
	open := func(name string, flags int) RecoveryPosition {
		file, err := os.OpenFile(filepath.Join(dir, name), flags, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = file.Close() })
		return positionOf(os.Getpid())
	}

	if got := open(segment, os.O_CREATE); got != (RecoveryPosition{Segment: segment}) {
		t.Errorf("replay: got %+v, want only segment %s", got, segment)
	}
	scan := open(".", os.O_RDONLY)
	if scan.Scan == "" || scan.Segment != "" {
		t.Errorf("scan: got %+v, want no segment", scan)
	}
	if got := positionOf(os.Getpid()); got != scan {
		t.Errorf("stalled scan: got %+v, want %+v", got, scan)
	}
	if got := open("16384", os.O_CREATE); got == scan {
		t.Errorf("next file: got %+v, want another position", got)
	}
}
