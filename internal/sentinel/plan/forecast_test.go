package plan_test

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/plan"
	"stolon/internal/sentinel/plan/plantest"
)

const (
	second = time.Second
	// farLag exceeds maxStandbyLag, in bytes.
	farLag = 10 << 20
)

// failure is the input of SimulateFailover. keeper0 has the master.
type failure struct {
	plan.Input
	silent map[string]time.Duration
	mode   plan.FailureMode
}

type edit = func(*failure)

func forecast(t *testing.T, keepers int, edits ...edit) plan.Forecast {
	t.Helper()
	c, err := plantest.Idle(keepers)
	if err != nil {
		t.Fatal(err)
	}

	f := failure{Input: c.In, silent: map[string]time.Duration{}}
	for _, edit := range edits {
		edit(&f)
	}
	return plan.SimulateFailover(f.Input, f.silent, f.mode)
}

func partitioned(f *failure) { f.mode = plan.Partition }

func silent(uid string, d time.Duration) edit { return func(f *failure) { f.silent[uid] = d } }

func info(change func(*cluster.KeeperInfo), keepers ...string) edit {
	return func(f *failure) {
		for _, uid := range keepers {
			info := f.Keepers[uid]
			change(&info)
			f.Keepers[uid] = info
		}
	}
}

func report(change func(*cluster.PostgresState), keepers ...string) edit {
	return info(func(info *cluster.KeeperInfo) {
		info.PostgresState = new(*info.PostgresState)
		change(info.PostgresState)
	}, keepers...)
}

func noReport(keeper string) edit {
	return info(func(info *cluster.KeeperInfo) { info.PostgresState = nil }, keeper)
}

func legacy(keepers ...string) edit {
	return info(func(info *cluster.KeeperInfo) { info.Protocol = cluster.LegacyProtocol }, keepers...)
}

// masterAhead has the master write farLag bytes, and report that its standbys have flushed that many of them.
func masterAhead(flushed wal.LSN) edit {
	return func(f *failure) {
		report(func(r *cluster.PostgresState) {
			r.XLogPos += farLag
			r.Flushed = map[string]wal.LSN{}
			for uid := range f.Data.DBs {
				r.Flushed[uid] = 1000 + flushed
			}
		}, "keeper0")(f)
	}
}

func TestSimulateFailoverPredictsTheElection(t *testing.T) {
	slowDetection := func(f *failure) {
		spec := f.Data.Cluster.Spec
		spec.SleepInterval, spec.FailInterval = &cluster.Duration{Duration: second}, &cluster.Duration{Duration: 300 * second}
	}
	changedSpec := func(f *failure) { f.Data.Cluster.Spec.PGParameters = map[string]string{"work_mem": "8MB"} }
	requests := func(f *failure) {
		f.Data.Keepers["keeper1"].Status.ForceFail = true
		f.Operations = cluster.Operations{cluster.OpSwitchover: {
			ID: "r", Kind: cluster.OpSwitchover, Target: f.Data.TargetOf(f.Data.Master()),
			Args: cluster.OperationArgs{To: "keeper2"},
		}}
	}
	laterReport := report(func(r *cluster.PostgresState) { r.XLogPos++ }, "keeper1")
	removedDB := report(func(r *cluster.PostgresState) { r.UID = "gone" }, "keeper1")
	legacyStandbys := legacy("keeper1", "keeper2")

	type interval struct{ min, max time.Duration }
	crash, timeout := interval{second / 10, second / 5}, interval{20 * second, 21 * second}
	receiver := interval{second / 10, second / 2} // for a position that may not be final
	awaited := interval{second / 2, second}       // a standby that may have died too

	for _, tt := range []struct {
		name   string
		edits  []edit
		keeper string
		after  interval
		behind uint64
	}{
		{"crash", nil, "keeper1", crash, 0},
		{"partition", []edit{partitioned}, "keeper1", interval{8 * second, 9 * second}, 0},
		{"silent", []edit{partitioned, silent("keeper0", 7*second)}, "keeper1", interval{13 * second, 14 * second}, 0},
		{"silent proxy", []edit{silent("proxy1", 7*second)}, "keeper1", interval{8 * second, 10 * second}, 0},
		{"silent standby", []edit{silent("keeper1", 7*second)}, "keeper2", awaited, 0},
		{"standby about to time out", []edit{silent("keeper1", 20*second-second/5)}, "keeper2", receiver, 0},
		{"the master knows its standbys' positions", []edit{masterAhead(farLag)}, "keeper1", crash, 0},
		{"slight lag", []edit{masterAhead(farLag - 500)}, "keeper1", crash, 500},
		{"standby reported after the master", []edit{laterReport}, "keeper1", crash, 0},
		{"standby with a removed DB", []edit{removedDB}, "keeper2", receiver, 0},
		{"keeper without a DB", []edit{noReport("keeper1")}, "keeper2", receiver, 0},
		{"master without a report", []edit{noReport("keeper0")}, "keeper1", crash, 0},
		{"more waits than maxPasses", []edit{partitioned, slowDetection}, "keeper1", interval{300 * second, 302 * second}, 0},
		{"pending change of the spec", []edit{changedSpec}, "keeper1", crash, 0},
		{"0.17 is not suspected", []edit{legacy("keeper0"), legacyStandbys}, "keeper1",
			interval{25 * second, 26 * second}, 0},
		{"nothing suspects", []edit{legacyStandbys}, "keeper1", timeout, 0},
		{"requests are ignored", []edit{requests}, "keeper1", crash, 0},
	} {
		got := forecast(t, 3, tt.edits...)
		inTime := got.After >= tt.after.min && got.After <= tt.after.max
		if got.Why != "" || !inTime {
			t.Errorf("%s: got %+v, want an election after %v", tt.name, got, tt.after)
		}
		if got.Keeper != tt.keeper || got.Behind != tt.behind {
			t.Errorf("%s: got %+v, want %s, %d bytes behind", tt.name, got, tt.keeper, tt.behind)
		}
	}
}

func TestSimulateFailoverExplainsWhyNoDBIsElected(t *testing.T) {
	const noCandidate, noMaster = "no other healthy standby is close enough to it", "no master yet"
	otherTimeline := report(func(r *cluster.PostgresState) { r.TimelineID = 7 }, "keeper1", "keeper2")
	notConverged := report(func(r *cluster.PostgresState) { r.Generation-- }, "keeper1", "keeper2")
	promoted := report(func(r *cluster.PostgresState) {
		r.TimelineID, r.TimelinesHistory = 2, []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 1000 + farLag}}
	}, "keeper0")

	for _, tt := range []struct {
		name    string
		keepers int
		edits   []edit
		want    string
	}{
		{"no standby", 1, nil, noCandidate},
		{"silent standbys", 3, []edit{silent("keeper1", 7*second), silent("keeper2", 8*second)}, noCandidate},
		{"lag", 3, []edit{masterAhead(0)}, noCandidate},
		{"flushed on another timeline", 3, []edit{masterAhead(farLag), otherTimeline}, noCandidate},
		{"flushed on the previous timeline", 3, []edit{masterAhead(farLag - 500), promoted}, noCandidate},
		{"standbys not converged", 3, []edit{notConverged}, noCandidate},
		{"initializing", 3, []edit{func(f *failure) { f.Data.Cluster.Status.Phase = cluster.Initializing }}, noMaster},
		{"no master", 3, []edit{func(f *failure) { f.Data.Cluster.Status.Master = "" }}, noMaster},
	} {
		// The suffix shows that it doesn't offer a last resort, as if the master had really failed.
		got := forecast(t, tt.keepers, tt.edits...)
		if got != (plan.Forecast{Why: got.Why}) || !strings.HasSuffix(got.Why, tt.want) {
			t.Errorf("%s: got %+v, want only the reason %q", tt.name, got, tt.want)
		}
	}
}

func TestSimulateFailoverDoesNotModifyItsInput(t *testing.T) {
	c, err := plantest.Idle(3)
	if err != nil {
		t.Fatal(err)
	}
	plan.SimulateFailover(c.In, nil, plan.Crash)
	if d, _ := c.Pass(); d.Data != nil {
		t.Errorf("after the simulation the sentinel decides %+v", d.Events)
	}
}
