package datadir

import (
	"os"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/testutil"
)

func TestOnlyHistoryFilesThatContinueTheStandbyAreRestored(t *testing.T) {
	for command, want := range map[string]struct {
		timeline uint64
		reported bool
	}{
		"echo 1 0/3000000 > %p": {2, false},
		"echo 1 0/2000000 > %p": {1, true}, // the standby is past that fork
		"echo 2 0/3000000 > %p": {1, true},
		"echo garbage > %p":     {1, true},
		"touch %p":              {1, true},
		"kill -KILL $$":         {1, true},
		"exit 1":                {1, false},
	} {
		d := newDir(t, testutil.Options(t))
		testutil.Must(t, os.MkdirAll(d.layout.wal().StatusDir(), 0o700))
		timeline, err := d.restoreHistoryFiles(t.Context(), postgresql.MissingWAL{
			Command: "test %f = 00000002.history && " + command, Timeline: 1, Position: 0x3000000,
		})
		restored := exists(d.layout.wal().Path("00000002.history"))
		if timeline != want.timeline || restored != (timeline == 2) || (ignoreNotArchived(err) != nil) != want.reported {
			t.Errorf("%s: got timeline %d, restored %t, error %v, want %+v", command, timeline, restored, err, want)
		}
	}
}

func TestForeignHistoryFileHidesNoLaterTimeline(t *testing.T) {
	d := newDir(t, testutil.Options(t))
	testutil.Must(t, os.MkdirAll(d.layout.wal().StatusDir(), 0o700))
	timeline, err := d.restoreHistoryFiles(t.Context(), postgresql.MissingWAL{
		Command:  "case %f in *2.history) echo 1 0/100 > %p;; *3.history) echo 1 0/3000000 > %p;; esac",
		Timeline: 1, Position: 0x3000000,
	})
	if consecutive := exists(d.layout.wal().Path("00000002.history")); timeline != 3 || err != nil || !consecutive {
		t.Errorf("got timeline %d, error %v, consecutive files %t, want timeline 3 and both", timeline, err, consecutive)
	}
}
