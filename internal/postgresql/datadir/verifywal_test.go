package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/wal"
)

// Only a gap that pg_waldump reports counts as lost WAL: a master that
// lacks WAL is not started.
func TestHasWALUpToReportsOnlyGaps(t *testing.T) {
	const (
		empty = "echo 'pg_waldump: error: could not find a valid record after 0/5000000' >&2; exit 1"
		gap   = "echo 'pg_waldump: error: error in WAL record at 0/4000028: invalid record length at 0/4000060: wanted " +
			"24, got 0' >&2; exit 1"
	)
	for name, tt := range map[string]struct {
		script    string
		unused    bool // the last segment was preallocated
		truncated []wal.LSN
		complete  bool
		fails     bool
	}{
		"complete":           {script: "exit 0", complete: true},
		"a gap":              {script: gap},
		"a segment of zeros": {script: "exit 0", unused: true},
		"killed for memory":  {script: "kill -9 $$", fails: true},
		"a library is missing": {script: "echo 'error while loading shared libraries: " +
			"liblz4.so.1' >&2; exit 127", fails: true},
		"a file can't be read": {script: "echo 'pg_waldump: error: could not open file: " +
			"Permission denied' >&2; exit 1", fails: true},
		"a record that spans several segments":       {script: "case $4 in *3) exit 0;; esac; " + empty, complete: true},
		"old content instead of the end":             {script: "case $4 in *5) " + empty + ";; esac; " + gap},
		"no record since the checkpoint can be read": {script: empty},
		// An operator may have freed space on a full disk.
		"the oldest segment was truncated, and the end is there": {script: "exit 0", truncated: []wal.LSN{2}, complete: true},
		"the oldest segment was truncated, and the end is lost":  {script: gap, truncated: []wal.LSN{2}},
		"the last segment was truncated":                         {script: "exit 0", truncated: []wal.LSN{5}},
		"all segments were truncated":                            {script: "exit 0", truncated: []wal.LSN{2, 3, 4, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			o := testutil.Options(t)
			testutil.Script(t, o.BinDir, "pg_waldump", tt.script)
			d := newDir(t, o)
			testutil.DataDir(t, d.Path(), 6) // its checkpoint is at 0/2000028
			for n := wal.LSN(2); n <= 5; n++ {
				page := make([]byte, 2)
				if n < 5 || !tt.unused {
					page[0] = 0x10
				}
				path := filepath.Join(string(d.layout.wal()), wal.SegmentName(1, n<<24, 16<<20))
				testutil.Must(t, os.WriteFile(path, page, 0o600))
				testutil.Must(t, os.Truncate(path, 16<<20))
			}
			for _, n := range tt.truncated {
				testutil.Must(t, os.Truncate(filepath.Join(string(d.layout.wal()), wal.SegmentName(1, n<<24, 16<<20)), 0))
			}
			complete, err := d.HasWALUpTo(t.Context(), 0x5000100)
			if complete != tt.complete || (err != nil) != tt.fails {
				t.Errorf("HasWALUpTo = %t, %v, want %t, an error: %t", complete, err, tt.complete, tt.fails)
			}
		})
	}
}
