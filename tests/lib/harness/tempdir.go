package harness

import (
	"os"
	"testing"
)

// ShortTempDir is like t.TempDir, but returns a path that is short enough for a Unix-domain socket, and for a
// tablespace, of whose path a base backup supports at most 99 bytes.
func ShortTempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "stolon")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
