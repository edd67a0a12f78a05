//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// protocol.md S11. The spare never catches up here, and failInterval outlasts the test.
func TestFormerMasterReplacesLaggingSpareAfterSwitchover(t *testing.T) {
	t.Parallel()
	for name, process := range map[string]string{"in receiving": "walreceiver", "in replay": "startup"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startBulkCluster(t, true)
			c.Patch(`{"failInterval": "10m"}`)
			c.AwaitHealthy(waitTimeout, 3)
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 5)

			c.spare.SignalServer(process, unix.SIGSTOP)
			defer c.spare.SignalServer(process, unix.SIGCONT)
			writeMessage(c.old, 2*walSegmentSize)
			mark, spareDB := c.old.Mark(), c.DB(c.spare).UID
			c.Ctl("switchover", "--yes", "--to", c.elected.UID)

			if _, err := c.Proxies[0].SQL().Try(waitTimeout, insert(2)); err != nil {
				t.Fatalf("no commit while the spare lags: %v", err)
			}
			c.AwaitData(waitTimeout, "the former master is the synchronous standby", func(cd *cluster.ClusterData) bool {
				old := cd.DBOf(c.old.UID)
				return old != nil && slices.Equal(cd.Master().Status.SynchronousStandbys, []string{old.UID})
			})
			if timeline := c.DB(c.spare).Status.TimelineID; timeline != 1 || c.DB(c.spare).UID != spareDB {
				t.Errorf("the spare has not stayed behind with its db %s: %s", spareDB, harness.Summary(c.Data()))
			}
			wantFollowing(t, c.old, mark, "1,2")
			w.WantAll(t, c.Proxies[0].SQL())
		})
	}
}

// protocol.md S11. Nothing proves that the new master has acknowledged no commit, so an operator must decide. The
// former master has the only surviving copy of the last commits, although its DB was replaced.
func TestFormerMasterIsTheLastResortAfterSwitchover(t *testing.T) {
	t.Parallel()
	c := startBulkCluster(t, true)
	c.spare.SignalServer("walreceiver", unix.SIGSTOP)
	defer c.spare.SignalServer("walreceiver", unix.SIGCONT)
	writeMessage(c.old, 2*walSegmentSize)
	c.Proxies[0].SQL().Query(insert(2))

	// The former master can't rejoin while it is frozen.
	oldDB, electedDB := c.DB(c.old).UID, c.DB(c.elected).UID
	c.StartCtl("switchover", "--yes", "--to", c.elected.UID)
	harness.AwaitEvery(t, time.Millisecond, waitTimeout, "the election", func() (string, bool) {
		return "", c.Data().Cluster.Status.Master == electedDB
	})
	c.old.Process.Freeze()
	c.AwaitData(waitTimeout, "the former master has a new db", func(cd *cluster.ClusterData) bool {
		db := cd.DBOf(c.old.UID)
		return db != nil && db.UID != oldDB
	})
	c.elected.Kill()
	c.elected.KillAllOfPostgres()
	c.old.Process.Resume()

	advice := event.AdoptCommand(c.old.UID)
	harness.Await(t, waitTimeout, "status advises "+advice, func() (string, bool) {
		status, _, _ := c.RunCtl("", "status")
		return status, strings.Contains(status, advice)
	})
	c.Ctl("init", "--yes", fmt.Sprintf(`{"initMode": "existing", "existingConfig": {"keeperUID": %q}}`, c.old.UID))
	c.AwaitMaster(waitTimeout, c.old)
	c.old.SQL().AwaitQuery(waitTimeout, "select count(*) from rows where n = 2", "1")
}
