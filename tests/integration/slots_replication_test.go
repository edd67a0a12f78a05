//go:build integration

package integration

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// With syncLogicalSlots the consumer of a failover slot resumes on the new master without a gap, even
// while no standby is running, and the old master synchronises the slot in turn.
func TestLogicalSlotsSurviveAFailover(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 17 {
		// Job pg17 runs this.
		t.Skip("slots are synchronized from PostgreSQL 17 on")
	}
	for _, v := range []variant{asyncOnly, syncOnly} {
		t.Run(v.name, func(t *testing.T) { testLogicalSlots(t, v) })
	}
}

func testLogicalSlots(t *testing.T, v variant) {
	t.Parallel()
	keepers := 2
	if v.sync() {
		keepers = 3 // one to wait for after the failover
	}
	spec := harness.FastSpec(harness.Spec{"syncLogicalSlots": true, "synchronousReplication": v.sync(),
		"pgParameters": harness.Parameters(map[string]string{"wal_level": "logical"}),
		// Reject everybody else, so that the replication user's own line must suffice.
		"pgHBA": []string{}})
	c := harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: spec})
	master, standbys := c.Roles()
	if v.sync() {
		c.AwaitSynchronous(waitTimeout)
	}
	master.SQL().Query("create table t (n int)")
	master.SQL().Query("select pg_create_logical_replication_slot('app', 'test_decoding', false, false, true)")
	// consume returns the inserted numbers that the consumer had not got yet.
	consume := func(k *harness.Keeper) string {
		t.Helper()
		return k.SQL().Query(`select coalesce(string_agg(substring(data from 'n\[integer\]:(\d+)'), ',' order by lsn), '')
			from pg_logical_slot_get_changes('app', null, null) where data like '%INSERT%'`)
	}
	want := func(k *harness.Keeper, numbers string) {
		t.Helper()
		if got := consume(k); got != numbers {
			t.Errorf("%s gives %q, want %q", k.UID, got, numbers)
		}
	}
	// copied waits until k has a persistent copy of the slot. That requires the consumer to advance past a
	// snapshot of running transactions.
	copied := func(k, from *harness.Keeper) {
		t.Helper()
		harness.Await(t, time.Minute, k.UID+" has copied the slot", func() (string, bool) {
			from.SQL().Query("select pg_log_standby_snapshot()")
			from.SQL().Query("select count(*) from pg_logical_slot_get_changes('app', null, null)")
			got := k.SQL().Query("select synced, temporary from pg_replication_slots where slot_name = 'app'")
			return got, got == "true|false"
		})
	}
	master.SQL().Query("insert into t values (1)")
	want(master, "1")
	for _, k := range standbys {
		copied(k, master)
	}
	waited := master.SQL().Query("show synchronized_standby_slots")
	if n := len(strings.Split(waited, ",")); waited == "" || n != 1 {
		t.Errorf("synchronized_standby_slots is %q, want one slot", waited)
	}

	master.SQL().Query("insert into t values (2)")
	for _, k := range standbys {
		k.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "2")
	}
	master.KillBoth()
	harness.Await(t, waitTimeout, "another master serves", func() (string, bool) {
		m := c.Data().Master()
		return harness.Summary(
				c.Data(),
			), m != nil && c.Data().Proxy.Spec.MasterDBUID == m.UID &&
				m.Spec.KeeperUID != master.UID
	})
	next, _ := c.Roles()
	next.SQL().Query("insert into t values (3)")
	want(next, "2,3")

	master.Start()
	c.AwaitHealthy(time.Minute, keepers)
	copied(master, next)
	next.SQL().Query("insert into t values (4)")
	want(next, "4")

	// A synchronised slot survives a switchover, also on the former master.
	mark := next.Mark()
	c.AwaitHealthy(time.Minute, keepers)
	if out := c.Ctl("switchover", "--yes"); strings.Contains(out, "replication slots") {
		t.Errorf("the switchover lists a synchronised slot as lost:\n%s", out)
	}
	c.AwaitHealthy(time.Minute, keepers)
	if got := next.SQL().Query(userSlots); got != "app" || next.Logged(mark, "slot of the former master dropped") {
		t.Errorf("%s has the slots %q after a switchover, want its synchronised slot untouched", next.UID, got)
	}
}

// A subscriber with its defaults is always connected, and its slot has no option failover. PostgreSQL 19 needs no
// wal_level for it.
func TestOrdinarySubscriberSurvivesAFailover(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 17 {
		// Job pg17 runs this.
		t.Skip("slots are synchronized from PostgreSQL 17 on")
	}
	parameters := harness.Parameters(nil)
	if harness.MajorVersion(t) < 19 {
		parameters["wal_level"] = "logical"
	}
	spec := harness.FastSpec(harness.Spec{"pgParameters": parameters})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	awaitSuccessor(t, c)
	master, standby := pair(c)
	publisher, subscriber := c.Proxies[0].SQL(), harness.Start(t, harness.Options{Keepers: 1}).Keepers[0].SQL()
	publisher.Query("create table rows as select 1 as n; create publication p for table rows")
	subscriber.Query("create table rows (n int)")

	master.Process.Freeze() // the keeper could otherwise find the slot before its consumer has acquired it
	subscriber.Query("create subscription app connection $$" + publisher.ConnInfo() + "$$ publication p")
	const slot = "select active, failover from pg_replication_slots where slot_name = 'app'"
	publisher.AwaitQuery(waitTimeout, slot, "true|false")
	master.Process.Resume()

	awaitCopies(t, master, "1", standby)
	c.AwaitResolved(waitTimeout, "status", event.SlotNotSynced)
	awaitSuccessor(t, c)
	master.KillBoth()
	c.AwaitRoute(waitTimeout, standby)
	publisher.Load(insert(2))
	subscriber.AwaitQuery(waitTimeout, allRows, "1,2")
}

// While a subscriber is stopped, the first master can't make a copy of its slot. The other two keepers then take over
// from each other, and the subscriber gets every row after rolling restarts.
func TestSubscriberKeepsItsSlotThroughRollingRestarts(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 17 {
		// Job pg17 runs this.
		t.Skip("slots are synchronized from PostgreSQL 17 on")
	}
	c, first, second, third := startRetaining(t, harness.Spec{
		"syncLogicalSlots": true, "pgParameters": harness.Parameters(map[string]string{"wal_level": "logical"}),
		// The defaults. A request waits two sleepIntervals for a target, and the last switchover first needs two changes of
		// the synchronous standbys, each of which takes a second beside other tests.
		"sleepInterval": "5s", "failInterval": "20s",
	})
	publisher, subscriber := c.Proxies[0].SQL(), harness.Start(t, harness.Options{Keepers: 1}).Keepers[0].SQL()
	publisher.Query("create table t (n serial); create publication p for table t")
	subscriber.Query("create table t (n int)")
	subscriber.Query("create subscription app connection $$" + publisher.ConnInfo() + "$$ publication p with (failover)")
	const addRow = "insert into t default values; select pg_log_standby_snapshot()"
	const copies = "select count(*) from pg_replication_slots where slot_name = 'app' and synced and not temporary"
	harness.Await(t, 2*waitTimeout, "both standbys have a copy", func() (string, bool) {
		publisher.Query(addRow)
		got := second.SQL().Query(copies) + third.SQL().Query(copies)
		return got, got == "11"
	})

	subscriber.Query("alter subscription app disable")
	c.AwaitHealthy(waitTimeout, 3)
	publisher.Query(addRow)
	ageWAL(c, first, second, third)
	c.Ctl("restart", "--yes", "--all")
	c.AwaitHealthy(waitTimeout, 3)
	_, stderr, code := c.RunCtl("", "switchover", "--yes", "--to", first.UID)
	if code == 0 || !strings.Contains(stderr, "--discard-unreplicated") {
		t.Fatalf("switchover to the standby without a copy: exit code %d, %q; want a refusal", code, stderr)
	}

	_, standbys := c.Roles()
	withCopy := standbys[1-slices.Index(standbys, first)]
	withCopy.Stop()
	harness.Await(t, waitTimeout, "status reports the successor without a copy", func() (string, bool) {
		problems := c.Problems("status")
		return fmt.Sprint(problems), event.Contains(problems, event.SlotNotSynced)
	})
	withCopy.Start()
	awaitStatus(t, c, waitTimeout, "the successor has a copy", func(s status) bool {
		return s.Failover.Successor == withCopy.UID
	})
	publisher.Query(addRow)
	c.Ctl("restart", "--yes", "--all")
	c.AwaitMaster(waitTimeout, withCopy)
	c.AwaitHealthy(waitTimeout, 3)

	publisher.Query(addRow)
	subscriber.Query("alter subscription app enable")
	const rows = "select string_agg(n::text, ',' order by n) from t"
	subscriber.AwaitQuery(waitTimeout, rows, publisher.Query(rows))
}

// A master's keeper that was stopped normally gets no standby, so the new master retains no WAL
// for it.
func TestStoppedKeeperGetsNoSlot(t *testing.T) {
	t.Parallel()
	for _, switchover := range []string{"false", "true"} {
		t.Run("switchover-on-stop="+switchover, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Keeper: func(k *harness.Keeper) {
				k.Flags = append(k.Flags, "--switchover-on-stop="+switchover)
			}})
			old, _ := c.Roles()
			mark := c.Leader().Mark()
			old.Stop()
			next := c.AwaitNewMaster(waitTimeout, old)
			c.AwaitData(waitTimeout, "the stopped keeper is unhealthy and has no DB", func(cd *cluster.ClusterData) bool {
				return !cd.Keepers[old.UID].Status.Healthy && cd.DBOf(old.UID) == nil
			})
			if c.Leader().Logged(mark, "adding standby db") {
				t.Error("the stopped keeper was given a standby")
			}
			if got := next.SQL().Query("select count(*) from pg_replication_slots"); got != "0" {
				t.Errorf("the new master has %s replication slots, want 0", got)
			}
			old.Start()
			c.AwaitHealthy(2*waitTimeout, 2)
		})
	}
}

const userSlots = `select coalesce(string_agg(slot_name, ',' order by slot_name), '')
	from pg_replication_slots where slot_name !~ '^stolon_'`

// The slots that users created on a master are gone when it has become a standby, however it was
// replaced. Those that they create on a standby stay, also under a name that a master's slot had.
func TestFormerMasterDropsItsSlots(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{
		"syncLogicalSlots": false, "pgParameters": harness.Parameters(map[string]string{"wal_level": "logical"}),
	})
	c := harness.Start(t, harness.Options{Keepers: 3, Spec: spec})
	first, standbys := c.Roles()
	second, bystander := standbys[0], standbys[1]
	createSlots := func(k *harness.Keeper) {
		k.SQL().Query("select pg_create_physical_replication_slot('backup', true)")
		k.SQL().Query("select pg_create_logical_replication_slot('app', 'test_decoding')")
	}
	wantSlots := func(k *harness.Keeper, want string) {
		t.Helper()
		if got := k.SQL().Query(userSlots); got != want {
			t.Errorf("%s has the slots %q, want %q", k.UID, got, want)
		}
	}
	createSlots(first)
	bystander.SQL().Query("select pg_create_physical_replication_slot('backup', true)")

	c.Ctl("switchover", "--yes", "--discard-unreplicated", "--to", second.UID)
	c.AwaitHealthy(2*waitTimeout, 3)
	first.WantLog("rejoined with the existing data")
	wantSlots(first, "")
	second.SQL().Query("select pg_drop_replication_slot('app')") // the marker

	first.SQL().Query("select pg_create_physical_replication_slot('backup', true)")
	first.Stop()
	first.Start()
	first.SQL().AwaitQuery(waitTimeout, "select status from pg_stat_wal_receiver", "streaming")
	c.AwaitHealthy(2*waitTimeout, 3)
	wantSlots(first, "backup")

	// The killed master's keeper has recorded nothing about its slots, like one of 0.17.
	createSlots(second)
	second.SQL().Query("create table flushed (n int)")
	c.AwaitCaughtUp(waitTimeout, second, first, bystander)
	second.KillBoth()
	c.AwaitNewMaster(waitTimeout, second)
	second.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	wantSlots(second, "")
	for _, k := range []*harness.Keeper{first, bystander} {
		k.SQL().AwaitQuery(waitTimeout, userSlots+" and (slot_name <> 'app' or pg_is_in_recovery())", "backup")
	}
}

// Each command that moves the master names the slots and unlogged tables beforehand, in any database. A switchover
// also names those that it has lost, and so does the history.
func TestPlannedChangesListTheirLosses(t *testing.T) {
	t.Parallel()
	latin1 := harness.FastSpec(harness.Spec{"newConfig": harness.Spec{"locale": "C", "encoding": "LATIN1"}})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: latin1})
	master, standbys := c.Roles()

	master.SQL().Query(`create database "ä"`) // its name is not UTF-8
	master.SQL().Query(`create database "my app"`)
	app, err := sql.Open("postgres", master.SQL().ConnInfo()+" dbname='my app'")
	if err != nil {
		t.Fatal(err)
	}
	_, err = app.ExecContext(t.Context(),
		"create unlogged table cache (id serial); insert into cache default values; create table orders (id serial)")
	if err := errors.Join(err, app.Close()); err != nil {
		t.Fatal(err)
	}
	master.SQL().Query("select pg_create_physical_replication_slot('backup', true)")
	const discard = "--discard-unreplicated"
	const table = `sequences: "my app".public.cache`
	wantLosses := func(slot string, args ...string) string {
		t.Helper()
		stdout, stderr, code := c.RunCtl("", args...)
		out := strings.Join(strings.Fields(stdout+stderr), " ")
		listed := strings.Contains(out, "replication slots: "+slot) && strings.Contains(out, table)
		if code != 0 || !listed || strings.Contains(out, "orders") || strings.Contains(out, "cache_id_seq") {
			t.Errorf("stolonctl %v: exit code %d, want 0 and the slot %s and one table:\n%s", args, code, slot, out)
		}
		if strings.Contains(out, "not inspected") {
			t.Errorf("stolonctl %v has not inspected every database:\n%s", args, out)
		}
		return out
	}
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	awaitStatus(t, c, waitTimeout, "a successor", func(s status) bool { return s.Failover.Successor != "" })
	for _, args := range [][]string{
		{"switchover", discard}, {"switchover", discard, "--at", "03:00"}, {"failkeeper", master.UID},
		{"restart", discard, master.UID},
	} {
		wantLosses("backup", append(args, "--dry-run")...)
	}
	if now, _ := c.Roles(); now != master {
		t.Fatalf("a dry run moved the master to %s", now.UID)
	}

	out := wantLosses("backup", "switchover", "--yes", discard)
	if !strings.Contains(out, "will be lost with the master") || strings.Count(out, table) != 2 {
		t.Errorf("switchover --yes doesn't name the table both beforehand and afterwards:\n%s", out)
	}
	wantLosses("backup", "history", "--explain", "1")

	c.AwaitHealthy(2*waitTimeout, 2)
	awaitStatus(t, c, waitTimeout, "a successor", func(s status) bool { return s.Failover.Successor != "" })
	standbys[0].SQL().Query("select pg_create_physical_replication_slot('archive', true)")
	_, stderr, code := c.RunCtl("", "failkeeper", "--force", standbys[0].UID)
	if code != 0 || !strings.Contains(stderr, "slots: archive") || !strings.Contains(stderr, "stolonctl switchover") {
		t.Errorf("failkeeper: exit code %d, %q", code, stderr)
	}
	c.AwaitMaster(waitTimeout, master)
	c.AwaitHistory(waitTimeout, "replication slots: archive")
}

// The master has the additional replication slots. Other slots with stolon's prefix are dropped
// (CFG-5).
func TestAdditionalReplicationSlots(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2})
	master, standby := pair(c)
	wantSlots := func(k *harness.Keeper, names ...string) {
		t.Helper()
		slices.Sort(names)
		k.SQL().AwaitQuery(waitTimeout, "select slot_name from pg_replication_slots order by slot_name collate \"C\"",
			strings.Join(names, "\n"))
	}
	own := "stolon_" + c.DB(standby).UID
	wantSlots(master, own)
	c.Patch(`{"additionalMasterReplicationSlots":["replslot01","replslot02"]}`)
	wantSlots(master, own, "stolon_replslot01", "stolon_replslot02")
	wantSlots(standby)
	c.Patch(`{"additionalMasterReplicationSlots":["replslot01"]}`)
	wantSlots(master, own, "stolon_replslot01")
	master.SQL().Query("select pg_create_physical_replication_slot('manualreplslot')")
	master.SQL().Query("select pg_create_physical_replication_slot('stolon_manualreplslot')")
	wantSlots(master, own, "stolon_replslot01", "manualreplslot")
	c.Patch(`{"additionalMasterReplicationSlots":null}`)
	wantSlots(master, own, "manualreplslot")
	c.Patch(`{"additionalMasterReplicationSlots":["replslot01","replslot02"]}`)
	wantSlots(master, own, "stolon_replslot01", "stolon_replslot02", "manualreplslot")
	c.AwaitCaughtUp(waitTimeout, master, standby)
	master.Stop()
	c.AwaitMaster(waitTimeout, standby)
	// The old master's DB is removed only when its keeper returns.
	wantSlots(standby, "stolon_replslot01", "stolon_replslot02")
}
