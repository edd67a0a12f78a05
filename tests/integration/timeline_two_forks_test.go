//go:build integration

package integration

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// The second promotion renames the first segment of timeline 2 to .partial. The master would send the end of timeline 1
// from that file.
func TestStandbyThatMissedTwoForksInOneSegmentIsResynced(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": "true"})
	c := harness.Start(t, harness.Options{
		Keepers: 3,
		Spec:    harness.FastSpec(harness.Spec{"sleepInterval": "1s", "usePgrewind": true, "pgParameters": parameters}),
	})
	first, standbys := c.Roles()
	second, absent := standbys[0], standbys[1]
	first.SQL().Query("create table rows (n int)")
	first.AwaitProbed(waitTimeout, 2)
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	absentDB := c.DB(absent).UID
	absent.Stop()
	// The standby gets only the beginning of this record, so its position stays in an earlier segment than the forks.
	first.SQL().Query("select pg_logical_emit_message(true, '', repeat('x', 17 << 20))")
	first.SQL().Query(insert(1))
	c.AwaitCaughtUp(waitTimeout, first, second)

	// A shutdown would switch to the next segment.
	first.KillBoth()
	c.AwaitMaster(waitTimeout, second)
	first.Start()
	c.AwaitData(waitTimeout, "the first master is a standby", func(cd *cluster.ClusterData) bool {
		db := cd.DBOf(first.UID)
		return db != nil && db.Spec.Role == cluster.RoleStandby && db.Spec.InitMode == cluster.InitNone
	})
	c.AwaitCaughtUp(waitTimeout, second, first)
	second.KillBoth()
	c.AwaitMaster(waitTimeout, first)
	first.SQL().Query(insert(2))

	mark := absent.Mark()
	absent.Start()
	absent.AwaitLog(waitTimeout, mark, "has already been removed")
	absent.SQL().AwaitQuery(2*waitTimeout, "select count(*) from rows", "2")
	if absent.Logged(mark, "pg_rewind") {
		t.Error("the standby has run pg_rewind, although its data has not diverged")
	}
	if c.DB(absent).UID == absentDB {
		t.Error("the standby has followed without a resync, so the master has not lacked the segment")
	}
}
