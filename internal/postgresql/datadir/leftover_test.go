package datadir

import (
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
)

func TestFilesNumberedFindsEveryForkInEveryTablespace(t *testing.T) {
	dataDir, location := t.TempDir(), t.TempDir()
	testutil.Must(t, os.Mkdir(filepath.Join(dataDir, "pg_tblspc"), 0o700))
	testutil.Must(t, os.Symlink(location, filepath.Join(dataDir, "pg_tblspc/20001")))
	for path := range strings.FieldsSeq(`base/5/1259 base/5/19999 base/5/20000 base/5/20000_init base/5/20000.1
		base/5/t3_20000 base/5/30000 base/5/4294967295 base/20002/1259 base/pgsql_tmp/20000 global/20003_vm
		pg_tblspc/20001/PG_15_202209061/5/20004 pg_tblspc/20001/PG_14_202107181/5/20004 pg_xact/20000`) {
		path = filepath.Join(dataDir, path)
		testutil.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testutil.Must(t, os.WriteFile(path, nil, 0o600))
	}

	for numbers, want := range map[oidRange]string{
		{20000, 30000}: "base/20002 base/5/20000 base/5/20000.1 base/5/20000_init global/20003_vm " +
			"pg_tblspc/20001/PG_15_202209061/5/20004",
		{math.MaxUint32 - 10, 20000}: "base/5/19999 base/5/4294967295",
	} {
		files, err := filesNumbered(t.Context(), dataDir, 15, numbers)
		got := strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(files)), " "), dataDir+"/", "")
		if err != nil || got != want {
			t.Errorf("files in %v = %s, %v; want %s", numbers, got, err, want)
		}
	}
}
