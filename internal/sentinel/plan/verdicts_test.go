package plan_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/plan"
	"stolon/internal/sentinel/plan/plantest"
)

// farLag exceeds maxStandbyLag, in bytes.
const farLag = 10 << 20

// An edit changes an idle, asynchronous cluster. keeper0 has the master.
type edit = func(*plantest.Cluster)

// verdicts returns the leader's verdicts after it has observed each edit.
func verdicts(t *testing.T, keepers int, edits ...edit) *cluster.Verdicts {
	t.Helper()
	c, err := plantest.Idle(keepers)
	if err != nil {
		t.Fatal(err)
	}

	_, c.State = c.Pass()
	for _, edit := range edits {
		edit(c)
		_, c.State = c.Pass()
	}
	v, _ := plan.Verdicts(c.In, c.State)
	return v
}

// heartbeat makes the keepers publish a changed info.
func heartbeat(change func(*cluster.KeeperInfo), keepers ...string) edit {
	return func(c *plantest.Cluster) {
		for _, uid := range keepers {
			info := c.In.Keepers[uid]
			info.InfoUID += "+"
			info.PostgresState = new(*info.PostgresState)
			change(&info)
			c.In.Keepers[uid] = info
		}
		c.In.Newest++
	}
}

// after4s lets time pass, and then only these keepers publish.
func after4s(keepers ...string) edit {
	return func(c *plantest.Cluster) {
		c.In.Now = c.In.Now.Add(4 * time.Second)
		heartbeat(func(*cluster.KeeperInfo) {}, keepers...)(c)
	}
}

// masterAhead has the master write farLag bytes, and report how many of them keeper1 and keeper2 have flushed.
func masterAhead(flushed1, flushed2 wal.LSN) edit {
	return func(c *plantest.Cluster) {
		heartbeat(func(info *cluster.KeeperInfo) {
			report := info.PostgresState
			report.FlushPositions = map[string]wal.LSN{
				c.In.Data.DBOf("keeper1").UID: report.XLogPos + flushed1,
				c.In.Data.DBOf("keeper2").UID: report.XLogPos + flushed2,
			}
			report.XLogPos += farLag
		}, "keeper0")(c)
	}
}

func TestVerdictsRankTheCandidates(t *testing.T) {
	const one, two = "keeper1", "keeper2"
	preferred := heartbeat(func(info *cluster.KeeperInfo) { info.Priority = 200 }, two)
	laterReport := heartbeat(func(info *cluster.KeeperInfo) { info.PostgresState.XLogPos += 2 * farLag }, two)
	stopped := heartbeat(func(info *cluster.KeeperInfo) { info.Stopping = true }, one)
	down := heartbeat(func(info *cluster.KeeperInfo) {
		info.PostgresState.Healthy, info.PostgresState.ReplayPos = false, 0
	}, one)
	libc := func(version string, keepers ...string) edit {
		report := &cluster.EnvironmentReport{Checked: &cluster.Environment{
			Collations: map[string]string{"libc": version}, CollationsInUse: map[string]string{"libc": "shop"},
		}}
		return heartbeat(func(info *cluster.KeeperInfo) { info.Environment = report }, keepers...)
	}
	otherTimeline := heartbeat(func(info *cluster.KeeperInfo) { info.PostgresState.TimelineID = 7 }, one)

	for name, tt := range map[string]struct {
		edits []edit
		want  []string
	}{
		"idle":                        {nil, []string{one, two}},
		"priority":                    {[]edit{preferred}, []string{two, one}},
		"other collations":            {[]edit{preferred, libc("2.36", "keeper0"), libc("2.41", two)}, []string{one}},
		"both have flushed all":       {[]edit{masterAhead(farLag, farLag)}, []string{one, two}},
		"one is slightly behind":      {[]edit{masterAhead(farLag-500, farLag)}, []string{two, one}},
		"one lags":                    {[]edit{masterAhead(0, farLag)}, []string{two}},
		"both lag":                    {[]edit{masterAhead(0, 0)}, nil},
		"a report of a later moment":  {[]edit{masterAhead(farLag, farLag), laterReport}, []string{one, two}},
		"flushed on another timeline": {[]edit{masterAhead(farLag, farLag), otherTimeline}, []string{two}},
		"stopped keeper":              {[]edit{stopped}, []string{two}},
		"PostgreSQL is down":          {[]edit{down}, []string{two}},
		"silent keeper":               {[]edit{after4s("keeper0", two), after4s("keeper0", two)}, []string{two}},
	} {
		got := verdicts(t, 3, tt.edits...)
		if !slices.Equal(got.Candidates, tt.want) || (got.WhyNoCandidate == "") != (tt.want != nil) {
			t.Errorf("%s: got %+v, want the candidates %q, or else a reason", name, got, tt.want)
		}
	}
}

func TestVerdictsNameSilentProcesses(t *testing.T) {
	step := after4s("keeper1")
	got := verdicts(t, 2, step, step, step)

	want := &cluster.Verdicts{
		SilentKeepers: []string{"keeper0"}, SilentProxies: []string{"proxy1", "proxy2"},
		Master: got.Master, Candidates: []string{"keeper1"},
		ReportedOutage: cluster.OutageNoProxy, Outage: cluster.OutageNoProxy, NeedsOperator: true,
	}
	want.SwitchoverRefusals, want.Reinit = got.SwitchoverRefusals, got.Reinit
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestVerdictsSayWhichSwitchoversWouldBeRefused(t *testing.T) {
	got := verdicts(t, 3, heartbeat(func(info *cluster.KeeperInfo) { info.Stopping = true }, "keeper1"))
	if refused := cluster.SortedKeys(got.SwitchoverRefusals.ByTarget); !slices.Equal(refused, []string{"keeper1"}) {
		t.Errorf("got %+v, want a refusal only for keeper1", got)
	}
}

func TestVerdictsSayWhichReinitsWouldBeAccepted(t *testing.T) {
	stopping := heartbeat(func(info *cluster.KeeperInfo) { info.Stopping = true }, "keeper1")
	for want, got := range map[cluster.ReinitVerdict]*cluster.Verdicts{
		cluster.ReinitAccepted:      verdicts(t, 3),
		cluster.ReinitOfLastStandby: verdicts(t, 2),
		cluster.ReinitImpossible:    verdicts(t, 3, stopping),
	} {
		if got.Reinit["keeper1"] != want {
			t.Errorf("got %v, want %s for keeper1", got.Reinit, want)
		}
	}
}

func TestVerdictsIgnoreTheWallClock(t *testing.T) {
	clockStep := func(c *plantest.Cluster) { c.In.Wall = c.In.Wall.Add(time.Hour) }
	if got, want := verdicts(t, 3, clockStep), verdicts(t, 3); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestNoVerdictsWhileTheStoreRejectsWrites(t *testing.T) {
	noWrites := func(c *plantest.Cluster) { c.In.Now = c.In.Now.Add(4 * time.Second) }
	if got := verdicts(t, 3, after4s("keeper0"), noWrites, noWrites); got != nil {
		t.Errorf("got %+v, want none", got)
	}
}
