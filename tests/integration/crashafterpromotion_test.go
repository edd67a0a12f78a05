//go:build integration

package integration

import (
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/harness"
)

// protocol.md K34.
func TestMasterThatCrashesBeforeItsFirstCheckpointRejoinsWithItsData(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		// With full-page writes, few records refer to a page of which recovery has no image.
		"pgParameters": map[string]string{"full_page_writes": "off", "autovacuum": "off"},
	})})
	first, standbys := c.Roles()
	first.SQL().Query("create table rows as select 1 as n; create table dropped as select 1 as n")
	first.SQL().Query("checkpoint")
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	for _, k := range standbys {
		k.SQL().Query("checkpoint")
		if pids := k.SignalServer("checkpointer", unix.SIGSTOP); len(pids) != 1 {
			t.Fatalf("%d checkpointers instead of 1", len(pids))
		}
	}

	first.KillBoth()
	second, third := standbys[0], standbys[1]
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)", "00000002")
	if third.SQL().Query("select pg_is_in_recovery()") == "false" {
		second, third = third, second
	}
	third.SignalServer("checkpointer", unix.SIGCONT)
	second.SignalServer("background writer", unix.SIGSTOP) // its records could make the timelines diverge
	second.SQL().Query("insert into dropped values (2)")
	second.SQL().Query("drop table dropped")
	second.SQL().Query(insert(2))
	c.AwaitCaughtUp(waitTimeout, second, third)
	if timeline := second.SQL().Query("select timeline_id from pg_control_checkpoint()"); timeline != "1" {
		t.Fatalf("the last checkpoint is on timeline %s, want 1", timeline)
	}

	second.Kill()
	second.KillAllOfPostgres()
	c.AwaitMaster(waitTimeout, third)
	third.SQL().Query(insert(3))
	mark := second.Mark()
	second.Start()
	wantFollowing(t, second, mark, "1,2,3")
}
