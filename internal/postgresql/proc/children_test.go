package proc

import "testing"

func TestNamesOfRolesAndClustersAreNoProcessTypes(t *testing.T) {
	for _, tt := range []struct {
		title, backendType string
		want               bool
	}{
		{"startup", "startup", true},
		{"main: startup recovering 000000010000000000000003", "startup", true},
		{"site(1): archiver last was 000000010000000000000003", "archiver", true},
		{"walsender repl 10.0.0.1(49152) streaming 0/3000148", "walsender", true},
		{"io worker 0", "io worker", true},
		{"startup: checkpointer", "startup", false},
		{"startup_app shop [local] idle", "startup", false},
		{"archiver shop [local] idle", "archiver", false},
		{"main: archiver shop ::1(49152) idle", "archiver", false},
		{"", "startup", false},
	} {
		if got := titleHasType(tt.title, tt.backendType); got != tt.want {
			t.Errorf("titleHasType(%q, %q) = %t, want %t", tt.title, tt.backendType, got, tt.want)
		}
	}
}
