package detector_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

const fencedAt = fixture.FencedAt

func withWallClock(f *fixture.Cluster) { f.Wall = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) }

func TestFailureEvidenceFacts(t *testing.T) {
	const refused = "that its connections were refused"
	down := fixture.ReportedUnhealthy("m")
	report := func(edit func(*cluster.PostgresState)) fixture.Edit {
		return func(f *fixture.Cluster) { down(f); edit(f.M.Report) }
	}
	proxy := func(edit func(*detector.ProxyObservation)) fixture.Edit {
		return func(f *fixture.Cluster) { f.Proxy().Info.Refused = "m"; edit(f.Proxy()) }
	}

	for _, tt := range []struct {
		edit         fixture.Edit
		want, absent string
	}{
		{fixture.All(), "its keeper last reported 100ms earlier", "PostgreSQL"},
		{fixture.All(), "standby ka reported 100ms earlier that it received nothing", "was open"},
		{down, "reported that PostgreSQL had not answered for", "failed to start"},
		{report(func(r *cluster.PostgresState) { r.Login.Failure = cluster.LoginUnanswered }),
			"had answered no new connections for", "not answered"},
		{report(func(r *cluster.PostgresState) { r.StartFailures = 1 }), "failed to start 1 times;", "not answered"},
		{fixture.NoHeartbeat("m"), "had not reported for at least 100ms", "last reported"},
		{fixture.All(down, fixture.Stopping("m")), "stopped normally 100ms earlier, and not started again", "PostgreSQL"},
		{fixture.All(fixture.Stopping("m"), fixture.NoHeartbeat("m")), "stopped normally at least 100ms", "last reported"},
		{proxy(func(*detector.ProxyObservation) {}), refused, "suspicions"},
		{proxy(func(p *detector.ProxyObservation) { p.Present = false }), "", refused},
		{proxy(func(p *detector.ProxyObservation) { p.HeartbeatSeen = false }), "", refused},
		{fixture.WithProxy, "", "proxy"},
		{func(f *fixture.Cluster) { f.Proxy().Info.Unanswered = "m" }, "accepted connections, but did not answer", refused},
		{fixture.NoHeartbeat("a"), "standby kb", "standby ka"},
		{fixture.NoReport("a"), "standby kb", "standby ka"},
	} {
		f := fixture.New(tt.edit)
		got := strings.Join(f.Detector().FailureEvidence(f.M.DB).Facts, "; ")
		if !strings.Contains(got, tt.want) || strings.Contains(got, tt.absent) {
			t.Errorf("got %q, want %q and not %q", got, tt.want, tt.absent)
		}
	}
}

// "stolonctl history" derives the duration of an outage from these times.
func TestFailureEvidenceTimes(t *testing.T) {
	failing := func(active bool, since mono.Time) fixture.Edit {
		return func(f *fixture.Cluster) { f.M.Observed.Failing = detector.Condition{Active: active, Since: since} }
	}

	for _, tt := range []struct {
		name          string
		edit          fixture.Edit
		healthy, lost mono.Time
	}{
		{"keeper silent", fixture.All(), fencedAt, 0},
		{"PostgreSQL reported down", failing(true, fencedAt-3), fencedAt - 3, 0},
		{"PostgreSQL recovered", failing(false, fencedAt-3), fencedAt, 0},
		{"down on purpose since the last heartbeat", failing(true, fencedAt+1), fencedAt, 0},
		{"no heartbeat seen", fixture.NoHeartbeat("m"), 0, 0},
		{"suspected", fixture.Suspected("m"), fencedAt, fencedAt},
	} {
		f := fixture.New(withWallClock, tt.edit)
		d := f.Detector()
		wall := func(at mono.Time) time.Time {
			if at.IsZero() {
				return time.Time{}
			}
			return f.Wall.Add(at.Sub(f.Now))
		}
		got := d.FailureEvidence(f.M.DB)
		if !got.LastHealthy.Equal(wall(tt.healthy)) || !got.Lost.Equal(wall(tt.lost)) {
			t.Errorf("%s: healthy %s, lost %s; want %s and %s",
				tt.name, got.LastHealthy, got.Lost, wall(tt.healthy), wall(tt.lost))
		}
	}
}

func TestFailureEvidenceListsEveryObserver(t *testing.T) {
	f := fixture.New(withWallClock, fixture.ReportedUnhealthy("m"), fixture.Streaming("a"))
	f.M.Heartbeat.HeartbeatAt = fencedAt.Add(-3 * time.Second)
	f.M.Report.StartFailures, f.M.Report.StartError = 2, "no space"
	fixture.Suspected("m")(f)
	f.State.Suspicion.Lost = time.Second
	f.Records.Suspicions = map[string]cluster.Suspicion{"kb": {ClusterUID: "c", DB: "m", Generation: f.M.DB.Generation}}
	refused := *f.Proxy()
	refused.Info.Refused = "m"
	f.Proxies["q"] = &refused
	f.Proxy().Info.MasterSeen = time.Second

	got := f.Detector().FailureEvidence(f.M.DB)
	want := []string{
		"its keeper last reported 3.1s earlier",
		"its keeper reported that PostgreSQL had failed to start 2 times: no space",
		"keeper kb had lost it 1.1s earlier (exited), and no process refuted its 3 suspicions",
		"proxy p last connected to it or received data from it 1.1s earlier",
		"proxy q reported 100ms earlier that its connections were refused",
		"standby ka reported 100ms earlier that its connection to the master was open",
		"standby kb reported 100ms earlier, and had lost the master",
	}
	if !slices.Equal(got.Facts, want) {
		t.Errorf("facts are %q, want %q", got.Facts, want)
	}
	if f.Wall.Sub(got.LastHealthy) != 3100*time.Millisecond || f.Wall.Sub(got.Lost) != 1100*time.Millisecond ||
		got.Stopped {
		t.Errorf("healthy %s, lost %s, stopped %t; want 3.1s and 1.1s before %s", got.LastHealthy, got.Lost,
			got.Stopped, f.Wall)
	}

	fixture.Stopping("m")(f)
	for i := range 20 {
		f.Proxies[strings.Repeat("x", i+1)] = &refused
	}
	got = f.Detector().FailureEvidence(f.M.DB)
	if !got.Stopped || len(got.Facts) != 13 || got.Facts[12] != "13 more" {
		t.Errorf("with a stopped keeper and many proxies, stopped is %t and the facts are %q", got.Stopped, got.Facts)
	}
}
