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

func TestASwitchoverIsScheduled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.fails("not scheduled: no sentinel is leading, or its version doesn't support this", "", "switchover", "--at=3099-01-01T03:00:00Z", "--yes")
		b.modern()
		b.fails("--force can't be combined with --at", "", "switchover", "--at=03:00", "--force")
		b.fails("keeper keeper1 already has the master (--to)", "", "switchover", "--at=3099-01-01T03:00:00Z", "--to=keeper1", "--yes")
		b.fails("no switchover is scheduled (--cancel)", "", "switchover", "--cancel")
		want := "scheduled: the master moves from keeper keeper1 to keeper keeper0 at 3099-01-01 03:00 UTC\n"
		if out := b.ok("", "switchover", "--at=3099-01-01T03:00:00Z", "--to=keeper0", "--yes"); !strings.HasSuffix(out, want) {
			t.Errorf("switchover --at printed %q", out)
		}
		st, err := b.store.State(t.Context())
		if err != nil || !strings.Contains(string(st.Ext[cluster.ExtScheduled].Value), `"master":"`+b.data().Cluster.Status.Master+`"`) {
			t.Errorf("stored is %s, %v", st.Ext[cluster.ExtScheduled].Value, err)
		}
		if out := b.ok("", "status", "-f", "table"); !strings.Contains(strings.Join(strings.Fields(out), " "), "A switchover to keeper0 is scheduled for 3099-01-01 03:00 UTC") {
			t.Errorf("status printed %s", out)
		}
		if out := b.ok("", "switchover", "--cancel"); out != "cancelled\n" {
			t.Errorf("switchover --cancel printed %q", out)
		}
		if out := b.ok("", "status", "-f", "json-v2"); strings.Contains(out, "scheduledSwitchover") {
			t.Errorf("cancelled, and status printed %s", out)
		}
		h, err := b.store.History(t.Context())
		if err != nil || len(h) != 2 || h[0].What != event.SwitchoverScheduled || h[1].What != event.SwitchoverUnscheduled {
			t.Errorf("the history is %+v, %v", h, err)
		}
	})
}

// The switchover of another master would be dropped when its time has come.
func TestASwitchoverOfAFormerMasterIsNotScheduled(t *testing.T) {
	b := newBench(t)
	b.load("async")
	b.modern()
	b.stdin = yesAfter(func() {
		cd := b.data()
		for uid, db := range cd.DBs {
			if uid != cd.Cluster.Status.Master {
				db.Spec.Role, db.Spec.FollowConfig = cluster.RoleMaster, nil
				cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = uid, ""
				break
			}
		}
		b.put(b.store.ClusterDataKey(), string(store.Encode(cd)))
	})
	if r := b.run("", "switchover", "--at=3099-01-01T03:00:00Z"); r.code != 1 || !strings.Contains(r.errout, "not scheduled: the master has moved in the meantime") {
		t.Errorf("switchover --at, and the master moves before the answer: %+v", r)
	}
}

func TestATimeToComeIsRead(t *testing.T) {
	now := time.Date(2026, 12, 24, 1, 30, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]string{
		"03:00":                "2026-12-24T03:00:00+01:00",
		"01:30":                "2026-12-25T01:30:00+01:00",
		"01:00":                "2026-12-25T01:00:00+01:00",
		"2026-12-31 23:59":     "2026-12-31T23:59:00+01:00",
		"2026-12-31T23:59":     "2026-12-31T23:59:00+01:00",
		"2026-12-24T03:00:00Z": "2026-12-24T03:00:00Z",
		"2026-12-24 01:00":     "",
		"3 am":                 "",
		"24:00":                "",
		"2026-02-30 01:00":     "",
	} {
		at, err := parseFutureTime(text, now)
		if got := at.Format(time.RFC3339); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q is %s, %v; want %q", text, got, err, want)
		}
		if err != nil && !strings.HasPrefix(err.Error(), "--at must") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
