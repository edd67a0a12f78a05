//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
)

// crashBeforeFirstCheckpoint returns a stopped keeper whose instance was promoted to timeline 2, ran the statements,
// crashed, and has a successor with the rows 1 and 2. beforePromotion is the position of a record that it must replay.
func crashBeforeFirstCheckpoint(t *testing.T, statements ...string) (crashed *harness.Keeper, beforePromotion wal.LSN) {
	t.Helper()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"usePgrewind": true, "minSynchronousStandbys": 0, // the successor commits alone
		"pgParameters": harness.Parameters(map[string]string{"bgwriter_lru_maxpages": "0"}),
	})})
	first, standbys := c.Roles()
	first.SQL().Query("create table rows as select 1 as n; create table other as select 1 as n")
	first.SQL().Query("checkpoint")
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	for _, k := range standbys {
		k.SQL().Query("checkpoint")
	}

	// The checkpoint after a promotion is spread, and takes 100 ms for each of these 700 dirty pages.
	beforePromotion = queryLSN(t, first, "pg_current_wal_insert_lsn()")
	first.SQL().Query("create table dirty with (fillfactor = 10) as select repeat('x', 800) from generate_series(1, 700)")
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	first.KillBoth()
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)", "00000002")
	crashed, successor := standbys[0], standbys[1]
	if c.Data().Master().Spec.KeeperUID == successor.UID {
		crashed, successor = successor, crashed
	}

	crashed.StopWriters(waitTimeout) // their WAL could make the timelines diverge
	for _, statement := range statements {
		crashed.SQL().Query(statement)
	}
	c.AwaitCaughtUp(waitTimeout, crashed, successor)
	if timeline := crashed.SQL().Query("select timeline_id from pg_control_checkpoint()"); timeline != "1" {
		t.Fatalf("the last checkpoint is on timeline %s, want 1", timeline)
	}
	crashed.Kill()
	crashed.KillAllOfPostgres()

	c.AwaitMaster(waitTimeout, successor)
	successor.SQL().Query(insert(2))
	return crashed, beforePromotion
}

// protocol.md K34.
func TestMasterThatCrashesBeforeItsFirstCheckpointIsRewound(t *testing.T) {
	t.Parallel()
	crashed, _ := crashBeforeFirstCheckpoint(t, "insert into other values (2)", "drop table other")

	mark := crashed.Mark()
	crashed.Start()
	wantFollowing(t, crashed, mark, "1,2")
}

// protocol.md K34.
func TestMasterThatCrashesBeforeItsFirstCheckpointIsCopiedIfItsWALIsDamaged(t *testing.T) {
	t.Parallel()
	crashed, record := crashBeforeFirstCheckpoint(t, "insert into other values (2)")
	for _, timeline := range []uint64{1, 2} {
		path := filepath.Join(crashed.PGDir(), "pg_wal", wal.SegmentName(timeline, record, walSegmentSize))
		segment, err := os.ReadFile(path)
		must(t, err)
		segment[record%walSegmentSize+4]++ // the transaction ID, which the checksum covers
		must(t, os.WriteFile(path, segment, 0o600))
	}

	mark := crashed.Mark()
	crashed.Start()
	crashed.SQL().AwaitQuery(waitTimeout, "select count(*) from rows", "2")
	if !crashed.Logged(mark, "pg_basebackup") {
		t.Error("the data with the damaged WAL was not replaced")
	}
}
