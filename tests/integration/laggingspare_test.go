//go:build integration

package integration

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/harness"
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
