package monitor

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

func at(seconds time.Duration) mono.Time { return mono.Time(0).Add(seconds * time.Second) }

// restoring returns a report of an instance that runs restore_command and accepts no connections.
func restoring(now, advancedAt mono.Time) observation {
	return observation{At: now, AdvancedAt: advancedAt, DataDirStatus: postgresql.DataDirStatus{RunsRestoreCommand: true}}
}

func TestRestoreCommandHangsOnlyWhileNothingAdvances(t *testing.T) {
	var tracker archiveTracker
	for _, tt := range []struct {
		report observation
		want   bool
	}{
		{restoring(at(1), 0), false},
		{restoring(at(5), at(4)), false},
		{restoring(at(7), at(4)), true},
		{observation{At: at(8)}, false},
		{restoring(at(12), at(4)), false},
	} {
		tracker.observe(tt.report, "master")
		if got := tracker.hangs(tt.report.At, RestoreCommandTimeout); got != tt.want {
			t.Errorf("at %v: hangs = %t, want %t", tt.report.At, got, tt.want)
		}
	}
}

func TestSlowArchiveGetsMoreTimeIfStreamingFails(t *testing.T) {
	tracker := archiveTracker{abandonedAt: at(1), upstream: "master"}
	tracker.observe(observation{At: at(20), AdvancedAt: at(19)}, "master")
	if !tracker.abandoned() {
		t.Fatal("the archive is retried while replay advances without it")
	}

	tracker.observe(restoring(at(30), at(19)), "master")
	if tracker.hangs(at(35), RestoreCommandTimeout) || !tracker.hangs(at(36), RestoreCommandTimeout) {
		t.Errorf("the timeout of the retry is not doubled: %+v", tracker)
	}
}

func TestArchiveStaysAbandonedDuringTheTimelineSwitch(t *testing.T) {
	streaming := postgresql.Sample{ReceiverUp: true}
	tracker := archiveTracker{abandonedAt: at(1)}
	if tracker.observe(observation{At: at(2), Sampled: true, Sample: streaming}, "master"); !tracker.abandoned() {
		t.Error("the archive is used as soon as the standby streams")
	}
	tracker.observe(observation{At: at(12), AdvancedAt: at(12), Sampled: true, Sample: streaming}, "master")
	if tracker.abandoned() {
		t.Error("the archive is not used again")
	}
}

func TestRestoreTimeoutIsDoubledOnlyForOneHealthyUpstream(t *testing.T) {
	for _, tt := range []struct{ before, after string }{{"", ""}, {"old", ""}, {"", "new"}, {"old", "new"}} {
		tracker := archiveTracker{abandonedAt: at(1), retries: 3, upstream: tt.before}
		tracker.observe(restoring(at(30), 0), tt.after)
		if !tracker.hangs(at(33), RestoreCommandTimeout) {
			t.Errorf("upstream %q, then %q: got %d retries, want 0", tt.before, tt.after, tracker.retries)
		}
	}
}

func TestExternalArchiveIsNotSuspendedForAPromotion(t *testing.T) {
	withRole := func(role cluster.Role) *cluster.DB { return &cluster.DB{Spec: &cluster.DBSpec{Role: role}} }
	for name, tt := range map[string]struct {
		db             *cluster.DB
		external, want bool
	}{
		"standby cluster":          {withRole(cluster.RoleStandby), true, true},
		"promoted standby cluster": {withRole(cluster.RoleMaster), true, false},
		"no cluster data":          {nil, true, false},
		"elected standby":          {withRole(cluster.RoleMaster), false, true},
	} {
		dir := postgresql.DataDirStatus{RestoreSuspendable: true, RestoresExternalWAL: tt.external}
		if got := maySuspend(tt.db, dir); got != tt.want {
			t.Errorf("%s: got %t, want %t", name, got, tt.want)
		}
	}
}
