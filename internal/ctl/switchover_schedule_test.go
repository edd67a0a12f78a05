package ctl

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

func TestScheduleAndCancelSwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.mustFail("not scheduled: no sentinel is leading, or its version doesn't support this", "", "switchover",
			"--at=3099-01-01T03:00:00Z", "--yes")
		f.upgradeProcesses()
		f.markStreaming("keeper0")
		f.mustFail("--force can't be combined with --at", "", "switchover", "--at=03:00", "--force")
		f.mustFail("keeper keeper1 already has the master (--to)", "", "switchover", "--at=3099-01-01T03:00:00Z",
			"--to=keeper1", "--yes")
		f.mustFail("no switchover is scheduled (--cancel)", "", "switchover", "--cancel")
		want := "scheduled: the master moves from keeper keeper1 to keeper keeper0 at 3099-01-01 03:00 UTC\n"
		out := f.mustRun("", "switchover", "--at=3099-01-01T03:00:00Z", "--to=keeper0", "--yes")
		if !strings.HasSuffix(out, want) {
			t.Errorf("switchover --at printed %q", out)
		}
		st, err := f.store.State(t.Context())
		if err != nil || st.Scheduled == nil || st.Scheduled.Master != f.data().Cluster.Status.Master {
			t.Errorf("state = %+v, %v, want a switchover that is scheduled for the master", st, err)
		}
		out = f.mustRun("", "status", "-f", "table")
		if !strings.Contains(strings.Join(strings.Fields(out), " "),
			"A switchover to keeper0 is scheduled for 3099-01-01 03:00 UTC") {
			t.Errorf("status printed %s", out)
		}
		if out := f.mustRun("", "switchover", "--cancel"); out != "cancelled\n" {
			t.Errorf("switchover --cancel printed %q", out)
		}
		if out := f.mustRun("", "status", "-f", "json-v2"); strings.Contains(out, "scheduledSwitchover") {
			t.Errorf("cancelled, and status printed %s", out)
		}
		h, err := f.store.History(t.Context())
		if err != nil || len(h) != 2 {
			t.Fatalf("the history is %+v, %v", h, err)
		}
		if h[0].What != event.SwitchoverScheduled || h[1].What != event.SwitchoverUnscheduled {
			t.Errorf("the history is %+v", h)
		}
	})
}

// The sentinel would drop a switchover that names a former master.
func TestScheduleFailsIfMasterHasMoved(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.upgradeProcesses()
	f.stdin = yesAfter(func() {
		cd := f.data()
		for uid, db := range cd.DBs {
			if uid != cd.Cluster.Status.Master {
				db.Spec.Role, db.Spec.FollowConfig = cluster.RoleMaster, nil
				cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = uid, ""
				break
			}
		}
		f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	})
	r := f.run("", "switchover", "--at=3099-01-01T03:00:00Z")
	if r.code != 1 || !strings.Contains(r.stderr, "not scheduled: the master has moved in the meantime") {
		t.Errorf("switchover --at, and the master moves before the answer: %+v", r)
	}
}

func TestParseFutureTime(t *testing.T) {
	now := time.Date(2026, 12, 24, 1, 30, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]string{
		"03:00":                     "2026-12-24T03:00:00+01:00",
		"01:30":                     "2026-12-25T01:30:00+01:00",
		"01:00":                     "2026-12-25T01:00:00+01:00",
		"2026-12-31 23:59":          "2026-12-31T23:59:00+01:00",
		"2026-12-31T23:59":          "2026-12-31T23:59:00+01:00",
		"2026-12-24T03:00:00Z":      "2026-12-24T03:00:00Z",
		"2026-12-24 01:00":          "",
		"3 am":                      "",
		"24:00":                     "",
		"2026-02-30 01:00":          "",
		"2099-01-01T00:00:00+24:00": "",
	} {
		at, err := parseFutureTime(text, now)
		if got := at.Format(time.RFC3339); (err != nil) != (want == "") || (err == nil && got != want) {
			t.Errorf("%q is %s, %v; want %q", text, got, err, want)
		}
		if err != nil && !strings.HasPrefix(err.Error(), "--at must") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
