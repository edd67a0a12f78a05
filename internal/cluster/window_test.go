package cluster_test

import (
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestWindows(t *testing.T) {
	tests := []struct {
		window, in, out string // times of day
	}{
		{"02:00-04:00", "02:00 03:59", "01:59 04:00 23:00"},
		{"23:30-01:00", "23:30 00:00 00:59", "01:00 12:00 23:29"},
		{"00:00-24:00", "00:00 12:00 23:59", ""},
	}
	for _, tt := range tests {
		w, err := cluster.ParseWindow(tt.window)
		if err != nil {
			t.Errorf("ParseWindow(%q): %v", tt.window, err)
		}
		for want, times := range map[bool]string{true: tt.in, false: tt.out} {
			for len(times) >= 5 {
				at, err := time.Parse("15:04", times[:5])
				if err != nil {
					t.Fatal(err)
				}
				if got := w.Includes(at.In(time.FixedZone("", 7*3600))); got != want {
					t.Errorf("%s includes %s: %t", tt.window, times[:5], got)
				}
				times = times[min(6, len(times)):]
			}
		}
	}
	for _, bad := range []string{
		"", "02:00", "2:00-4:00", "02:00-02:00", "02:00-24:01", "02:60-04:00", "always",
		"02-00-04:00", "+2:00-04:00", "02:00-04:00 ",
	} {
		if w, err := cluster.ParseWindow(bad); err == nil {
			t.Errorf("ParseWindow(%q) = %v", bad, w)
		}
	}
}
