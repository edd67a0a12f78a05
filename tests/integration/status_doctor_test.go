//go:build integration

package integration

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/tests/lib/harness"
)

// The queries of "stolonctl doctor" work with every supported version of PostgreSQL.
func TestDoctorNamesSettingsOfSynchronousCommit(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	master, _ := c.Roles()
	for _, statement := range []string{
		"create subscription feed connection 'dbname=none' publication p with (connect = false)",
		"create subscription risky connection 'dbname=none' publication p " +
			"with (connect = false, synchronous_commit = local)",
		"create role app",
		"alter role app set synchronous_commit = local",
		"alter role app in database postgres set synchronous_commit = 'OFF'",
		"alter database postgres set synchronous_commit = off",
		"alter role all set synchronous_commit = off",
		"alter database template1 set synchronous_commit = remote_apply",
	} {
		master.SQL().Query(statement)
	}

	awaitRemedies := func(want int) (remedies []string) {
		c.Ctl("restart", "--yes", "--in-place", master.UID) // instead of a minute's wait for the next checkup
		harness.Await(t, waitTimeout, fmt.Sprint("doctor names ", want, " objects"), func() (string, bool) {
			out, _, _ := c.RunCtl("", "doctor", "--format=json")
			remedies = regexp.MustCompile(`alter [^"]*synchronous_commit[^"]*`).FindAllString(out, -1)
			return out, len(remedies) == want
		})
		return remedies
	}
	for _, remedy := range awaitRemedies(6) {
		master.SQL().Query(remedy)
	}
	awaitRemedies(0)
}

func TestCheckup(t *testing.T) {
	t.Parallel()
	n := newNode(
		t,
		"checkup",
		postgresql.Roles{
			Superuser:           "postgres",
			SuperuserPassword:   "s",
			Replication:         "repl",
			ReplicationPassword: "r",
			Scram:               true,
		},
		"scram-sha-256",
	)
	n.user = map[string]string{"archive_mode": "on", "archive_command": "", "max_connections": "37"}
	if c, err := n.client.Checkup(short(t), true); err == nil {
		t.Errorf("before there is data: %+v", c)
	}
	if disks, err := n.dataDir.MeasureDisks(
		func(string, postgresql.WriteCounter) {},
	); err != nil || len(disks) != 1 || disks[0].Free == 0 ||
		disks[0].Fsync == 0 {
		t.Errorf("before there is data the disks are %+v, %v", disks, err)
	}
	n.initialise(cluster.NewConfig{DataChecksums: new(true)})
	n.query("set password_encryption = 'md5'; create role old login password 'x'")
	c, err := n.client.Checkup(short(t), true)
	if err != nil || c.Settings["max_connections"] != "37" || c.Settings["data_checksums"] != "on" ||
		len(c.Settings) != len(cluster.CheckupSettings()) ||
		c.DataSize < 1e6 ||
		c.MD5Passwords != 1 {
		t.Errorf("found %+v, %v", c, err)
	}
	server, err := n.client.CheckServer(short(t))
	icu := n.query("select collversion from pg_collation where collname = 'und-x-icu'")
	if server.Collations["ICU"] != icu {
		t.Errorf("collations = %v, %v, want ICU %s", server.Collations, err, icu)
	}
	for name := range strings.FieldsSeq(n.query("select string_agg(name, " +
		"' ') from pg_settings where context = 'postmaster'")) {
		if !conf.NeedsRestart(name) {
			t.Errorf("a change of %s needs a restart, which conf doesn't know", name)
		}
	}
	n.user["archive_command"] = "false"
	n.must(n.postmaster.Reload(short(t), n.config(nil)))
	n.must(n.try(short(t), "select pg_create_physical_replication_slot('forgotten', true)"))
	n.must(n.try(short(t), "select pg_switch_wal()"))
	harness.Await(t, 20*time.Second, "a failure to archive is seen", func() (string, bool) {
		s, err := n.client.Sample(short(t))
		return "", err == nil && s.ArchivingFails && s.Unarchived > 0 && s.ArchiveWait > 0
	})
	if c, err = n.client.Checkup(short(t), false); err != nil || c.DataSize != 0 {
		t.Errorf("without the size it found %+v, %v", c, err)
	}
}

func TestCheckupFindsReadOnlyDatabases(t *testing.T) {
	t.Parallel()
	n := newNode(t, "checkup", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{})
	want := func(when, databases string) {
		t.Helper()
		c, err := n.client.Checkup(short(t), false)
		if got := strings.Join(c.ReadOnlyDatabases, " "); got != databases || err != nil {
			t.Errorf("%s: read-only databases = %q, %v, want %q", when, got, err, databases)
		}
	}

	n.must(n.try(short(t), "create database shop"))
	n.must(n.try(short(t), "create role reader; alter role reader set default_transaction_read_only = on"))
	want("with a read-only role", "")
	n.must(n.try(short(t), "alter database shop set default_transaction_read_only = on"))
	want("after ALTER DATABASE", "shop")
	n.must(n.try(short(t), "alter database shop set default_transaction_read_only = off"))
	n.user = map[string]string{"default_transaction_read_only": "on"}
	n.must(n.postmaster.Reload(short(t), n.config(nil)))
	want("with the parameter", "postgres")
}

// A promotion needs the session that the other queries share.
func TestSlowCheckupDelaysNoOtherQuery(t *testing.T) {
	t.Parallel()
	n := newNode(t, "checkup", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{})
	n.must(n.try(short(t), "alter function pg_database_size(oid) rename to original; "+
		"create function pg_catalog.pg_database_size(oid) returns bigint "+
		"language sql as 'select 0::bigint from pg_sleep(600)'"))

	ctx, cancel := context.WithCancel(t.Context())
	var checkup sync.WaitGroup
	defer checkup.Wait()
	defer cancel()
	checkup.Go(func() { _, _ = n.client.Checkup(ctx, true) })
	const sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
	harness.Await(t, waitTimeout, "the checkup runs", func() (string, bool) { return "", n.query(sleeping) == "1" })

	_, err := n.client.Slots(short(t))
	n.must(err)
	if n.query(sleeping) != "1" {
		t.Error("the query returned only after the checkup had ended")
	}
}

// The periodic checkups are a minute apart, so they can't show both changes before the waits time out.
func TestDoctorFollowsAReload(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2})
	c.AwaitRemedy(waitTimeout, "doctor", "max_slot_wal_keep_size")

	const timeout = 25 * time.Second
	c.Patch(`{"pgParameters": {"max_slot_wal_keep_size": "1GB"}}`)
	c.AwaitResolved(timeout, "doctor", event.UnlimitedSlots)
	c.Patch(`{"pgParameters": {"max_slot_wal_keep_size": null}}`)
	c.AwaitRemedy(timeout, "doctor", "max_slot_wal_keep_size")
}

// A billion transactions would take hours, so the test edits pg_database. The holders are real, and count as old
// because of a low autovacuum_freeze_max_age.
func TestDoctorNamesWhatHoldsBackFreezing(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{
		"autovacuum_freeze_max_age": "100000", "max_prepared_transactions": "2", "wal_level": "logical",
		"hot_standby_feedback": "on", "wal_receiver_status_interval": "1s",
	})
	spec := harness.FastSpec(harness.Spec{"pgParameters": parameters})
	c := harness.Start(t, harness.Options{Keepers: 2, Metrics: true, Spec: spec})
	master, standby := pair(c)
	checkAgain := func(workMem string) { // instead of a minute's wait for the next checkup
		c.Patch(`{"pgParameters": {"work_mem": "` + workMem + `"}}`)
	}

	master.SQL().Query("create table burned (n int)")
	master.SQL().Query("select pg_create_logical_replication_slot('feed', 'pgoutput')")
	onStandby := standby.SQL().Session()
	onStandby("begin isolation level repeatable read; select 1")
	master.SQL().AwaitQuery(waitTimeout, "select count(xmin) from pg_replication_slots where slot_type = 'physical'", "1")
	master.SQL().Query("select txid_current()")
	master.SQL().Session()(`begin; select txid_current(); prepare transaction 'it''s old'`)
	master.SQL().Session()("begin; select txid_current()")
	master.SQL().Load(`do $$ begin
		for i in 1..101000 loop begin insert into burned values (i); exception when others then raise; end; end loop;
	end $$`)
	master.SQL().Session()("begin isolation level repeatable read; select txid_current()") // young, with an old xmin
	master.SQL().Query(`update pg_database set datfrozenxid = '3200000000', datminmxid = '3000000000'
		where datname = 'template1'`)
	checkAgain("5MB")

	problem, _ := c.AwaitProblem(waitTimeout, "doctor", "template1 has used 1095 million transaction IDs")
	for _, text := range []string{
		"pg_terminate_backend", `rollback prepared 'it''s old'`, "pg_drop_replication_slot('feed')",
		"standby " + standby.UID,
	} {
		if got := strings.Count(problem.String(), text); got != 1 {
			t.Errorf("the finding has %q %d times, want once: %s", text, got, problem)
		}
	}
	c.AwaitProblem(waitTimeout, "doctor", "template1 has used 1294 million multixact IDs")
	for _, kind := range []string{"transaction", "multixact"} {
		if age := master.Metric(`stolon_keeper_unfrozen_ids{kind="` + kind + `"}`); age < 1e9 {
			t.Errorf("the metric has %v %s IDs, want more than a billion", age, kind)
		}
	}

	for _, action := range problem.Remedy {
		if strings.HasPrefix(action.Command, "select ") || strings.HasPrefix(action.Command, "rollback ") {
			master.SQL().Query(action.Command)
		}
	}
	onStandby("commit")
	master.SQL().AwaitQuery(waitTimeout, `select max(greatest(age(xmin), age(catalog_xmin))) < 100
		and not exists (select from pg_prepared_xacts) from pg_replication_slots`, "true")
	master.SQL().Query(`update pg_database set datfrozenxid = d.datfrozenxid, datminmxid = d.datminmxid
		from pg_database d where d.datname = 'postgres' and pg_database.datname = 'template1'`)
	checkAgain("6MB")
	c.AwaitResolved(waitTimeout, "doctor", problem.Code)
}
