package stall

import (
	"testing"
	"time"

	"stolon/internal/mono"
)

func TestMeter(t *testing.T) {
	limits := Limits{MinIO: 2, Quiet: 2 * time.Second, MaxExcuse: 6 * time.Second}
	// There is one reading in each second: p has a new position, i one more byte of I/O, a other progress, w works, and
	// "-" shows nothing. The results are Advancing, Working, "." for Waiting, and Stuck.
	for _, tt := range []struct{ name, readings, want string }{
		{"nothing happens", "----", "A.SS"},
		{"a new position ends a stall", "---p--", "A.SA.S"},
		{"so does other progress", "---a--", "A.SA.S"},
		{"small I/O adds up", "-i-i-", "A.SA."},
		{"moments of sleep add nothing", "w-w-w-", "A.W.W."},
		{"a moment of work takes nothing away", "--w--", "A.W.S"},
		{"work is excused for a limited time", "wwwwwwwww", "AWWWWW..S"},
		{"progress renews the excuse", "wwwwwpwwww", "AWWWWAWWWW"},
	} {
		var meter Meter[int]
		var r Reading[int]
		var got []byte
		for second, event := range tt.readings {
			switch event {
			case 'p':
				r.Position++
			case 'i':
				r.IO++
			}
			r.Advanced = event == 'a'
			r.Works = event == 'w'
			at := mono.Time(0).Add(time.Duration(second) * time.Second)
			got = append(got, "AW.S"[meter.Observe(at, r, limits)])
		}
		if string(got) != tt.want {
			t.Errorf("%s: got %s after %s, want %s", tt.name, got, tt.readings, tt.want)
		}
	}
}
