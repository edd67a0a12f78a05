package disks

import (
	"cmp"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

func TestDiskIsDegradedByConsecutiveBadMeasurements(t *testing.T) {
	tests := []struct{ name, measurements, want string }{
		{"intermittently full", "full full - full full -", "- - - - - -"},
		{"persistently full", "full full full full", "- - full full"},
		{"the latest result is reported", "full full full fails", "- - full fails"},
		{"a write hangs", "hangs hangs -", "hangs hangs -"},
		{
			"too few good measurements",
			"full full full" + strings.Repeat(" -", 11) + " full" + strings.Repeat(" -", 12),
			"- - full" + strings.Repeat(" full", 12) + strings.Repeat(" full", 11) + " -",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var health diskHealth
			var states []string
			for m := range strings.FieldsSeq(tt.measurements) {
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
	const tb = 1 << 40
	tests := []struct {
		name     string
		volume   cluster.Volume
		settings cluster.Settings
		want     cluster.DiskState
	}{
		{"healthy", cluster.Volume{Free: tb, Total: 2 * tb}, defaults, ""},
		{"nearly full", cluster.Volume{Free: 4 * tb, Total: 100 * tb}, defaults, cluster.DiskFull},
		{"at the limit", cluster.Volume{Free: 5 * tb, Total: 100 * tb}, defaults, ""},
		{"full without a limit", cluster.Volume{Total: tb}, cluster.Settings{}, ""},
		{"unknown size", cluster.Volume{}, defaults, ""},
	}
	for _, tt := range tests {
		if got := classifyDisk(tt.volume, tt.settings); got != tt.want {
			t.Errorf("%s: Classify = %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestWhichFailedWritesDisableTheInstance(t *testing.T) {
	for name, tt := range map[string]struct {
		use                postgresql.DiskUse
		state              cluster.DiskState
		servesWrites, want bool
	}{
		"full data volume, clients fail":   {postgresql.HoldsData, cluster.DiskFull, false, true},
		"full data volume, clients commit": {postgresql.HoldsData, cluster.DiskFull, true, false},
		"full tablespace":                  {postgresql.HoldsTablespace, cluster.DiskFull, false, false},
		"full log volume":                  {postgresql.HoldsLog, cluster.DiskFull, false, false},
		"failing tablespace":               {postgresql.HoldsTablespace, cluster.DiskFailing, true, true},
		"failing log volume":               {postgresql.HoldsLog, cluster.DiskFailing, false, false},
		"hanging log volume":               {postgresql.HoldsLog, cluster.DiskHanging, true, true},
	} {
		disk := diskHealth{State: tt.state, use: tt.use, writeFailed: true}
		if got := disk.isUnwritable(tt.servesWrites); got != tt.want {
			t.Errorf("%s: got %t, want %t", name, got, tt.want)
		}
	}
}
