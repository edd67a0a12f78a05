//go:build integration

package integration

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// Only its own flag lets a switchover lose a logical slot or unlogged rows. A restart keeps both.
func TestPlannedChangeRefusesALoss(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 2, nil)
	master, standby := pair(c)
	wantRefusal := func(loss string) {
		t.Helper()
		for _, flag := range []string{"--yes", "--dry-run", "--force", "--at=03:00"} {
			c.WantCtl(1, loss, "switchover", "--yes", flag)
		}
	}

	createStaleSlots(master, "orders")
	wantRefusal("would lose logical replication slots: orders; use --discard-unreplicated")
	master.SQL().Query("create unlogged table cache as select 1 n")
	wantRefusal("the rows of unlogged tables: postgres.public.cache;")

	c.Patch(`{"pgParameters": {"shared_buffers": "24MB"}}`)
	c.WantCtl(0, "restarted in place", "restart", "--pending", "--yes")
	const kept = `select pg_is_in_recovery(), current_setting('shared_buffers'), (select count(*) from cache),
		(select slot_type from pg_replication_slots where slot_name = 'orders')`
	master.SQL().AwaitQuery(waitTimeout, kept, "false|24MB|1|logical")

	awaitSuccessor(t, c)
	c.WantCtl(0, "lost with the old master", "switchover", "--yes", "--discard-unreplicated")
	standby.SQL().AwaitQuery(waitTimeout, kept, "false|24MB|0|physical")
}

// whenDraining returns a transaction that runs the statement when the proxy drains its session in
// switchOverUntilDraining, which is after the preparation.
func whenDraining(statement string) string {
	return `do $$ begin
		while not exists (select from pg_stat_file('draining', true) where size is not null) loop
			perform pg_sleep(0.005);
		end loop;
		` + statement + `;
	end $$`
}

// switchOverUntilDraining requests a switchover, and returns its command when the proxies drain their sessions.
func switchOverUntilDraining(t *testing.T, c *harness.Cluster, master *harness.Keeper) *harness.Process {
	t.Helper()
	command := c.StartCtl("switchover", "--yes")
	harness.AwaitEvery(t, 5*time.Millisecond, waitTimeout, "the proxies drain", func() (string, bool) {
		state, err := c.Store.State(t.Context())
		return command.Log(), err == nil && state.Switchover.HoldsClients()
	})
	servers.WriteFile(t, filepath.Join(master.PGDir(), "draining"), "")
	return command
}

// wantLateRefusal requests a switchover, which must pass its preparation, and then be refused with the text.
func wantLateRefusal(t *testing.T, c *harness.Cluster, master *harness.Keeper, text string) {
	t.Helper()
	command := switchOverUntilDraining(t, c, master)
	if code := command.AwaitExit(waitTimeout); code != 1 || !strings.Contains(command.Log(), text) {
		t.Fatalf("got exit code %d, want a refusal with %q:\n%s", code, text, command.Log())
	}
}

func TestFailedLastSearchForUnloggedRowsStopsASwitchover(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 2, nil)
	master, _ := c.Roles()
	master.SQL().Query("create database closed")
	closed := c.Proxies[0].SQL().With("dbname=closed")
	closed.Query("create unlogged table queue (n int)")
	closed.StartQuery(whenDraining("insert into queue values (1)"))
	master.SQL().AwaitQuery(waitTimeout,
		"select count(*) from pg_stat_activity where datname = 'closed' and query like 'do %'", "1")
	master.SQL().Query("alter database closed allow_connections false")

	wantLateRefusal(t, c, master, "were not inspected")

	master.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	master.SQL().Query("alter database closed allow_connections true")
	closed.AwaitQuery(waitTimeout, "select count(*) from queue", "1")
}

// A lock on a catalog stands for the time that the search takes in many databases.
func TestSlowLastSearchForUnloggedRowsStopsNoSwitchover(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 2, nil)
	master, standby := pair(c)
	master.SQL().Query("create database slow")
	slow := master.SQL().With("dbname=slow")
	slow.Query("create unlogged table queue as select 1 n; delete from queue")

	until := func(lock string) string {
		return "while not exists (select from pg_locks where relation = 'pg_depend'::regclass and " + lock + ") loop " +
			"perform pg_sleep(0.005); end loop"
	}
	delaySearch := "lock pg_depend; " + until("not granted") + "; perform pg_sleep(2); create table late ()"
	slow.StartQuery(whenDraining(delaySearch))
	c.Proxies[0].SQL().StartQuery(whenDraining(until("mode = 'AccessExclusiveLock'")))

	command := switchOverUntilDraining(t, c, master)
	if code := command.AwaitExit(waitTimeout); code != 0 {
		t.Fatalf("got exit code %d, want 0:\n%s", code, command.Log())
	}
	promoted := standby.SQL().With("dbname=slow")
	promoted.AwaitQuery(waitTimeout, "select pg_is_in_recovery(), count(*) from late", "false|0")
}

// The leading sentinel checks a scheduled switchover when it is due, and any switchover again after the proxies have
// drained their clients.
func TestLateUnloggedRowsStopASwitchover(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 2, nil)
	master, _ := c.Roles()
	const kept = "select pg_is_in_recovery(), (select count(*) from queue)"

	c.Proxies[0].SQL().StartQuery(whenDraining("create unlogged table queue as select 1 n"))
	wantLateRefusal(t, c, master, "postgres.public.queue")
	master.SQL().AwaitQuery(waitTimeout, kept, "false|1")

	master.SQL().Query("delete from queue")
	awaitSuccessor(t, c)
	c.Ctl("switchover", "--yes", "--at", time.Now().Add(5*time.Second).Format(time.RFC3339))
	master.SQL().Query("insert into queue values (2)")
	c.AwaitHistory(waitTimeout, event.ScheduledSwitchoverDropped.Text())
	master.SQL().AwaitQuery(waitTimeout, kept, "false|1")
	c.WantCtl(1, "no switchover is scheduled", "switchover", "--cancel")
}

// A switchover needs no flag if it loses neither. Its check runs no function of a table's owner.
func TestSwitchoverAcceptsWhatLosesNoRows(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 2, nil)
	master, standby := pair(c)
	master.SQL().Query("create database closed")
	master.SQL().With("dbname=closed").Query("create unlogged table unused (id serial primary key, note text)")
	master.SQL().Query("alter database closed allow_connections false")
	master.SQL().Query("select pg_create_physical_replication_slot('backup', true)")
	createStaleSlots(master, "pg_16400_sync_16390_7000000000000000000")
	master.SQL().Query(`create unlogged table unused (id serial primary key);
		create unlogged table emptied as select generate_series(1, 1000) n; delete from emptied;
		create function trap() returns int immutable language sql as 'select 0';
		create index on emptied ((n + trap()));
		create or replace function trap() returns int immutable language plpgsql as 'begin raise $$trap$$; end'`)
	if _, err := master.SQL().Try(waitTimeout, "select from emptied"); err == nil {
		t.Fatal("a query of the table doesn't run its owner's function")
	}

	c.Ctl("switchover", "--yes")
	c.AwaitMaster(waitTimeout, standby)
}

// The search for unlogged rows connects only to the databases whose tables have pages.
func TestUnloggedTablesWithEmptyFilesNeedNoInspection(t *testing.T) {
	t.Parallel()
	c := startLogical(t, 2, nil)
	master, standby := pair(c)
	master.SQL().Query("create database closed")
	closed := master.SQL().With("dbname=closed")
	closed.Query("create unlogged table queue (n int primary key)")
	closed.Query("insert into queue select generate_series(1, 1000); delete from queue")
	master.SQL().Query("alter database closed allow_connections false")
	c.WantCtl(1, "VACUUM", "switchover", "--yes")

	master.SQL().Query("alter database closed allow_connections true")
	harness.Await(t, waitTimeout, "VACUUM has truncated the table, but not its index", func() (string, bool) {
		closed.Query("vacuum queue")
		sizes := closed.Query("select pg_relation_size('queue'), pg_indexes_size('queue') > 8192")
		return sizes, sizes == "0|true"
	})
	master.SQL().Query("alter database closed allow_connections false")
	c.Ctl("switchover", "--yes")
	c.AwaitMaster(waitTimeout, standby)
}

// The other site has no unlogged rows.
func TestDemotionRefusesALoss(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t, 1, nil)
	a.Proxies[0].SQL().Query("create unlogged table cache as select 1 n")

	args := demoteArgs(a, b.StandbyConfig())
	wantRefusal(t, a, "would lose the rows of unlogged tables: postgres.public.cache", args...)
	a.Proxies[0].SQL().Query("insert into cache values (2)")
	a.WantCtl(0, "promote --token", append(args, "--discard-unreplicated")...)
}

// PostgreSQL synchronizes slots only from a primary, so a copy would retain WAL for as long as the site is a standby.
func TestStandbyDropsItsCopiesOfSlotsAfterADemotion(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 17 {
		// Job pg17 runs this.
		t.Skip("slots are synchronized from PostgreSQL 17 on")
	}
	a, b := twoSites(t, 2, harness.Spec{"pgParameters": harness.Parameters(map[string]string{"wal_level": "logical"})})
	master, standby := pair(a)
	master.SQL().Query("select pg_create_logical_replication_slot('orders', 'test_decoding', false, false, true)")
	harness.AwaitEvery(t, 500*time.Millisecond, 2*waitTimeout, "the standby has a copy", func() (string, bool) {
		master.SQL().Query("select pg_log_standby_snapshot()")
		master.SQL().Query("select count(*) from pg_logical_slot_get_changes('orders', null, null)")
		got := standby.SQL().Query("select count(*) from pg_replication_slots where synced and not temporary")
		return got, got == "1"
	})

	words := strings.Fields(a.Ctl(append(demoteArgs(a, b.StandbyConfig()), "--discard-unreplicated")...))
	b.Ctl("promote", "--token", words[len(words)-1])

	b.Proxies[0].SQL().AwaitQuery(waitTimeout, "insert into written values (1) returning n", "1")
	const rowAndCopies = "select n, (select count(*) from pg_replication_slots where synced) from written"
	standby.SQL().AwaitQuery(waitTimeout, rowAndCopies, "1|0")
}
