package judge

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/fixture"
)

func withWallClock(f *fixture.Cluster) { f.Wall = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) }

func judged(f *fixture.Cluster) *Judge {
	return New(election.New(election.Input{Detector: f.Detector()}))
}

func TestFailureEvidenceFacts(t *testing.T) {
	down := fixture.ReportedUnhealthy("m")
	crash := func(f *fixture.Cluster) { f.M.Report.RecoveringFromCrash = true }

	for _, tt := range []struct {
		edit         fixture.Edit
		want, absent string
	}{
		{fixture.All(), "its keeper reported 100ms earlier that PostgreSQL was running", "could not be started"},
		{fixture.All(), "standby ka reported 100ms earlier that it received nothing", "was open"},
		{down, "that PostgreSQL did not answer", "could not be started"},
		{fixture.All(down, crash), "that PostgreSQL had crashed", "did not answer"},
		{fixture.NoHeartbeat("m"), "had not reported for at least 100ms", "its keeper reported"},
		{fixture.All(down, fixture.Stopping("m")), "100ms earlier that it was stopped normally", "PostgreSQL"},
		{fixture.WithProxy, "", "proxy"},
		{fixture.NoHeartbeat("a"), "standby kb", "standby ka"},
		{fixture.NoReport("a"), "standby kb", "standby ka"},
	} {
		got := strings.Join(judged(fixture.New(tt.edit)).FailureEvidence().Facts, "; ")
		if !strings.Contains(got, tt.want) || strings.Contains(got, tt.absent) {
			t.Errorf("got %q, want %q and not %q", got, tt.want, tt.absent)
		}
	}
}

// "stolonctl history" derives the duration of an outage from these times.
func TestFailureEvidenceTimes(t *testing.T) {
	const at = fixture.FencedAt
	earlier := at.Add(-30 * time.Second)
	failing := func(since mono.Time) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.M.Report.Healthy = false
			f.M.Observed.Failing = detector.Condition{Active: true, Since: since}
		}
	}
	stalled := func(f *fixture.Cluster) {
		f.M.Report.Stages = cluster.Stages{{Kind: cluster.StageCommit, State: cluster.Stalled, Idle: at.Sub(earlier)}}
	}
	unseen := func(f *fixture.Cluster) {
		f.M.Heartbeat.HeartbeatSeen = false
		f.M.Keeper.Status.LastHealthyTime = f.Wall.Add(earlier.Sub(f.Now))
	}
	reached := func(f *fixture.Cluster) { f.B.Heartbeat.Info.MasterPosition = &cluster.MasterPosition{DB: "m"} }

	for _, tt := range []struct {
		name          string
		edit          fixture.Edit
		healthy, lost mono.Time
	}{
		{"keeper silent", fixture.All(), at, 0},
		{"PostgreSQL reported down", failing(at - 3), at - 3, 0},
		{"down on purpose since the last heartbeat", failing(at + 1), at, 0},
		{"no proxy has reached it", func(f *fixture.Cluster) { f.State.Service.AdmittedAt = earlier }, earlier, 0},
		{"suspected", fixture.Suspected("m"), at, at},
		{"commits waited before it died", fixture.All(fixture.Suspected("m"), stalled), earlier, 0},
		{"after a power failure", fixture.All(fixture.Suspected("m"), unseen), earlier, 0},
		{"after a store outage", fixture.All(fixture.Suspected("m"), unseen, reached), earlier, at},
	} {
		f := fixture.New(withWallClock, tt.edit)
		wall := func(at mono.Time) time.Time {
			if at.IsZero() {
				return time.Time{}
			}
			return f.Wall.Add(at.Sub(f.Now))
		}
		got := judged(f).FailureEvidence()
		if !got.LastHealthy.Equal(wall(tt.healthy)) || !got.Lost.Equal(wall(tt.lost)) {
			t.Errorf("%s: healthy %s, lost %s; want %s and %s",
				tt.name, got.LastHealthy, got.Lost, wall(tt.healthy), wall(tt.lost))
		}
	}
}

func TestFailureEvidenceListsEveryObserver(t *testing.T) {
	f := fixture.New(withWallClock, fixture.ReportedUnhealthy("m"), fixture.Streaming("a"), fixture.Suspected("m"))
	f.M.Heartbeat.HeartbeatAt = fixture.FencedAt.Add(-3 * time.Second)
	f.M.Report.StartFailures, f.M.Report.StartError = 2, "no space"
	f.State.Suspicion.Lost = time.Second
	f.B.Heartbeat.Info.Unreachable = "m"
	failed := *f.Proxy()
	failed.Info.Probe = cluster.Probe{DB: "m", Result: cluster.ProbeFailed}
	f.Proxies["q"] = &failed
	f.Proxy().Info.Probe = cluster.Probe{DB: "m", Result: cluster.ProbeAdmitted, Age: time.Second}

	got := judged(f).FailureEvidence()
	want := []string{
		"its keeper reported 3.1s earlier that PostgreSQL did not answer",
		"PostgreSQL could not be started: no space",
		"keeper kb had lost contact with it 1.1s earlier (exited), and no process refuted its 3 suspicions",
		"proxy p reported 1.1s earlier that the master accepted new clients",
		"proxy q reported 100ms earlier that it could not reach the master",
		"standby ka reported 100ms earlier that its connection to the master was open",
		"standby kb reported 100ms earlier that it could not reach the master",
	}
	if !slices.Equal(got.Facts, want) || got.Stopped {
		t.Errorf("stopped is %t and the facts are %q, want %q", got.Stopped, got.Facts, want)
	}

	fixture.Stopping("m")(f)
	for i := range 20 {
		f.Proxies[strings.Repeat("x", i+1)] = &failed
	}
	got = judged(f).FailureEvidence()
	if !got.Stopped || len(got.Facts) != 13 || got.Facts[12] != "14 more" {
		t.Errorf("with a stopped keeper and many proxies, stopped is %t and the facts are %q", got.Stopped, got.Facts)
	}
}
