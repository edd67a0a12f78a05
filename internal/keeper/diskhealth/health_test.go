package diskhealth

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestDiskIsDegradedByConsecutiveBadMeasurements(t *testing.T) {
	tests := []struct{ name, measurements, want string }{
		{"intermittently slow", "slow slow - slow slow -", "- - - - - -"},
		{"persistently slow", "slow slow slow slow", "- - slow slow"},
		{"the latest result is reported", "slow slow slow full", "- - slow full"},
		{"a write hangs", "hangs slow -", "hangs slow slow"},
		{
			"too few good measurements",
			"hangs" + strings.Repeat(" -", 11) + " slow" + strings.Repeat(" -", 12),
			"hangs" + strings.Repeat(" slow", 12) + strings.Repeat(" slow", 11) + " -",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var health Health
			var states []string
			for _, m := range strings.Fields(tt.measurements) {
				health = health.Next(cluster.DiskState(strings.Trim(m, "-")))
				states = append(states, cmp.Or(string(health.State), "-"))
			}
			if got := strings.Join(states, " "); got != tt.want {
				t.Errorf("after %s: got %s, want %s", tt.measurements, got, tt.want)
			}
		})
	}
}

func TestClassify(t *testing.T) {
	defaults := new(cluster.Spec).Settings()
	limits := func(fsync time.Duration, free uint16) cluster.Settings {
		return cluster.Settings{MaxFsyncLatency: cluster.Duration{Duration: fsync}, MinFreeDiskSpace: free}
	}
	const tb = 1 << 40
	tests := []struct {
		name     string
		volume   cluster.Volume
		settings cluster.Settings
		want     cluster.DiskState
	}{
		{"healthy", cluster.Volume{Free: tb, Total: 2 * tb, Fsync: time.Second}, defaults, ""},
		{"slow", cluster.Volume{Free: tb, Total: 2 * tb, Fsync: 1001 * time.Millisecond}, defaults, cluster.DiskSlow},
		{"slow without a limit", cluster.Volume{Free: tb, Total: 2 * tb, Fsync: time.Minute}, limits(0, 5), ""},
		{"nearly full", cluster.Volume{Free: 4 * tb, Total: 100 * tb, Fsync: time.Minute}, defaults, cluster.DiskFull},
		{"at the limit", cluster.Volume{Free: 5 * tb, Total: 100 * tb}, defaults, ""},
		{"full without a limit", cluster.Volume{Total: tb}, limits(0, 0), ""},
		{"unknown size", cluster.Volume{}, defaults, ""},
	}
	for _, tt := range tests {
		if got := Classify(tt.volume, tt.settings); got != tt.want {
			t.Errorf("%s: Classify = %q, want %q", tt.name, got, tt.want)
		}
	}
}
