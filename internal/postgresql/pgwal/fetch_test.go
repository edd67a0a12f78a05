package pgwal

import (
	"os"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

func newFetcher(t *testing.T) *Fetcher {
	o := testutil.Options(t)
	return NewFetcher(o, proc.NewRunner(o.BinDir))
}

func TestOnlyHistoryFilesThatContinueTheStandbyAreFetched(t *testing.T) {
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
		d := newFetcher(t)
		testutil.Must(t, os.MkdirAll(d.pgWAL.StatusDir(), 0o700))
		timeline, err := d.fetchHistoryFiles(t.Context(), postgresql.MissingWAL{
			Command: "test %f = 00000002.history && " + command, Timeline: 1, Position: 0x3000000,
		})
		restored := fileutil.Exists(d.pgWAL.Path("00000002.history"))
		if timeline != want.timeline || restored != (timeline == 2) || (ignoreNotArchived(err) != nil) != want.reported {
			t.Errorf("%s: got timeline %d, restored %t, error %v, want %+v", command, timeline, restored, err, want)
		}
	}
}

func TestForeignHistoryFileHidesNoLaterTimeline(t *testing.T) {
	d := newFetcher(t)
	testutil.Must(t, os.MkdirAll(d.pgWAL.StatusDir(), 0o700))
	timeline, err := d.fetchHistoryFiles(t.Context(), postgresql.MissingWAL{
		Command:  "case %f in *2.history) echo 1 0/100 > %p;; *3.history) echo 1 0/3000000 > %p;; esac",
		Timeline: 1, Position: 0x3000000,
	})
	if consecutive := fileutil.Exists(d.pgWAL.Path("00000002.history")); timeline != 3 || err != nil || !consecutive {
		t.Errorf("got timeline %d, error %v, consecutive files %t, want timeline 3 and both", timeline, err, consecutive)
	}
}
