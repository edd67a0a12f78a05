package keeper

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/execute"
)

// hangIn makes the calls with that name wait until they are canceled, until it is called with "".
func (h *harness) hangIn(call string) { h.pg.set(func() { h.pg.hangs = call }) }

func TestElectionInterruptsRemovalOfOldData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		h.hangIn("dropaside")
		h.pg.set(func() {
			h.pg.asides, h.pg.dataDir.HasAsides = addAsides(19), true
			h.pg.sample.History = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
		})
		synctest.Sleep(time.Minute + execute.RemovalTimeSlice/3)

		h.pg.kill()
		synctest.Sleep(2 * execute.RemovalTimeSlice)
		h.wantCalls("PostgreSQL has exited", "start")
		h.elect()
		synctest.Sleep(10 * time.Millisecond)
		h.wantCalls("elected", "slot stolon_db3", "promote", "reload", "request feedback")
		h.pg.set(func() {
			if h.pg.hangCount < 2 {
				t.Errorf("the removal began %d times, want it to be continued", h.pg.hangCount)
			}
		})
	})
}

func TestReplacedMasterAbandonsCheckpointOfReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.hangIn("checkpoint")
		h.edit(electDB1) // its first synchronous standby
		synctest.Sleep(time.Minute)
		h.wantCalls("the checkpoint hangs", "slot stolon_db3", "reload", "request feedback")

		h.edit(func(cd *cluster.ClusterData) { delete(cd.DBs, "db1"); cd.Cluster.Status.Master = "db2" })
		synctest.Sleep(10 * time.Millisecond)
		h.wantCalls("replaced", "stop fast")
	})
}

func TestElectionCancelsStartThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		h.hangIn("start")
		h.pg.kill()
		synctest.Sleep(time.Minute)
		h.hangIn("")
		h.wantCalls("the start hangs")

		h.elect()
		synctest.Sleep(10 * time.Millisecond)
		h.wantCalls("elected", "start", "slot stolon_db3", "promote", "reload", "request feedback")
	})
}

func TestStepThatKeepsFailingIsPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		h.pg.set(func() { h.pg.fails["promote"] = errors.New("permission denied") })
		h.elect()
		synctest.Sleep(10 * time.Second)
		if got := problemTexts(h.info().Problems); !strings.Contains(got, "permission denied") {
			t.Errorf("problems = %q, want the error of the promotion", got)
		}

		h.pg.set(func() { clear(h.pg.fails) })
		synctest.Sleep(10 * time.Second)
		if got := problemTexts(h.info().Problems); got != "" {
			t.Errorf("problems after the promotion = %q, want none", got)
		}
	})
}

func TestShutdownBecomesImmediateOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.hangIn("stop fast")
		h.edit(func(cd *cluster.ClusterData) { delete(cd.DBs, "db1"); cd.Cluster.Status.Master = "db2" })
		for range 10 {
			synctest.Sleep(execute.StopTimeout / 2)
			h.pg.set(func() { h.pg.dataDir.Activity.CheckpointerWrote += 1 << 20 })
		}
		h.wantCalls("while the checkpoint advances")

		synctest.Sleep(execute.StopTimeout + time.Second)
		h.wantCalls("after it has stalled", "stop immediate")
	})
}

func TestCheckOfCertificatesAddsNoInspection(t *testing.T) {
	idleInspections := func(ssl string) (n int) {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			db := master()
			db.PGParameters = map[string]string{"ssl": ssl}
			h.create(db, nil)
			h.start()
			defer h.stop()

			synctest.Sleep(time.Minute)
			h.pg.set(func() { h.pg.slotListings = 0 })
			synctest.Sleep(time.Minute)
			h.pg.set(func() { n = h.pg.slotListings })
		})
		return n
	}
	if got, want := idleInspections("on"), idleInspections("off"); got != want || want == 0 {
		t.Errorf("%d inspections with ssl, want %d as without it", got, want)
	}
}
