package reconcile

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestADiskIsDegradedWhenItStaysBad(t *testing.T) {
	tests := []struct{ name, measures, want string }{
		{"slow now and then", "slow slow - slow slow -", "- - - - - -"},
		{"slow for a while", "slow slow slow slow", "- - slow slow"},
		{"the latest trouble names it", "slow slow slow full", "- - slow full"},
		{"a write that doesn't return", "hangs slow -", "hangs slow slow"},
		{"a few good measures don't end it", "hangs" + strings.Repeat(" -", 11) + " slow" + strings.Repeat(" -", 12), "hangs" + strings.Repeat(" slow", 12) + strings.Repeat(" slow", 11) + " -"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var d Disk
			var got []string
			for _, m := range strings.Fields(tt.measures) {
				d = d.Next(cluster.DiskState(strings.Trim(m, "-")))
				got = append(got, cmp.Or(string(d.State), "-"))
			}
			if s := strings.Join(got, " "); s != tt.want {
				t.Errorf("after %s it is %s, want %s", tt.measures, s, tt.want)
			}
		})
	}
}

func TestJudgeVolume(t *testing.T) {
	limits := func(fsync time.Duration, free uint16) cluster.Settings {
		return cluster.Settings{MaxFsyncLatency: cluster.Duration{Duration: fsync}, MinFreeDiskSpace: free}
	}
	const tb = 1 << 40
	tests := []struct {
		name string
		v    cluster.Volume
		set  cluster.Settings
		want cluster.DiskState
	}{
		{"well", cluster.Volume{Free: tb, Total: 2 * tb, Fsync: time.Second}, new(cluster.Spec).Settings(), ""},
		{"slow", cluster.Volume{Free: tb, Total: 2 * tb, Fsync: 1001 * time.Millisecond}, new(cluster.Spec).Settings(), cluster.DiskSlow},
		{"slow without a limit", cluster.Volume{Free: tb, Total: 2 * tb, Fsync: time.Minute}, limits(0, 5), ""},
		{"nearly full", cluster.Volume{Free: 4 * tb, Total: 100 * tb, Fsync: time.Minute}, new(cluster.Spec).Settings(), cluster.DiskFull},
		{"as full as it may be", cluster.Volume{Free: 5 * tb, Total: 100 * tb}, new(cluster.Spec).Settings(), ""},
		{"full without a limit", cluster.Volume{Total: tb}, limits(0, 0), ""},
		{"a file system that doesn't tell its size", cluster.Volume{}, new(cluster.Spec).Settings(), ""},
	}
	for _, tt := range tests {
		if got := JudgeVolume(tt.v, tt.set); got != tt.want {
			t.Errorf("%s: JudgeVolume = %q, want %q", tt.name, got, tt.want)
		}
	}
}
