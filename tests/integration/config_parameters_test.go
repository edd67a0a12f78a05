//go:build integration

package integration

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// waitTimeout bounds the wait for a change, for which the scenarios allow 20 or 30 s.
const waitTimeout = 45 * time.Second

// Invalid entries of pgParameters and pgHBA are reported by update and status, the valid ones take
// effect, and PostgreSQL restarts after a crash, even with a value that is only rejected at start-up
// (CFG-1, extended).
func TestInvalidParametersAreReportedAndSkipped(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2})
	if _, output, code := c.RunCtl("", "update", "-p",
		`{"pgParameters":{"log-min-duration-statement":"1s"}}`); code != 1 ||
		!strings.Contains(output, "not a valid parameter name") {
		t.Errorf("update takes a name that is none: exit status %d, %s", code, output)
	}
	// update reports PostgreSQL's verdict only if it arrives in time, which it may not under load.
	c.Patch(
		`{"pgParameters":{"wrok_mem":"1MB","max_connections":"many","work_mem":"5MB"},"pgHBA":["host all all ` +
			`127.0.0.1/32 md5","host all all myhost.example.com/32 md5"]}`,
	)
	problems := []string{"refuses wrok_mem: ", "refuses max_connections: ", "refuses \"host all all myhost"}
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	}
	for _, want := range problems {
		harness.Await(t, waitTimeout, "status tells once of "+want, func() (string, bool) {
			status := c.Ctl("status")
			return status, strings.Count(status, want) == 1
		})
	}
	for _, k := range c.Keepers {
		mark := k.Mark()
		k.KillPostgres()
		k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
		if k.Logged(mark, "failed to start postgres") {
			t.Errorf("%s: PostgreSQL was started with what it refuses", k.UID)
		}
	}
	_, output, _ := c.RunCtl("", "update", "-p", `{"pgParameters":null,"pgHBA":null}`)
	if strings.Count(output, "WARNING") != 1 || !strings.Contains(output, "WARNING: this removes pgHBA") {
		t.Errorf("update removes the rejected settings; want only the warning about the default pgHBA: %s", output)
	}
	noProblems := func() {
		t.Helper()
		harness.Await(t, waitTimeout, "status has no problems", func() (string, bool) {
			status := c.Ctl("status")
			return status, !strings.Contains(status, "Problems")
		})
	}
	noProblems()

	master, _ := pair(c)
	c.Patch(`{"pgParameters":{"shared_preload_libraries":"no_such_library","work_mem":"6MB"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout,
			"select pending_restart, current_setting('work_mem') from pg_settings where name = 'shared_preload_libraries'",
			"true|6MB")
	}
	for _, k := range c.Keepers {
		k.KillPostgres()
		k.SQL().AwaitQuery(
			waitTimeout,
			"select current_setting('shared_preload_libraries'), current_setting('work_mem'), "+
				"now() - pg_postmaster_start_time() < '1min'",
			"|6MB|true",
		)
		output := regexp.MustCompile(
			"keepers? .*" + k.UID + ".*: pgParameters: PostgreSQL did not start with the change of .*shared_preload_libraries",
		)
		harness.Await(t, waitTimeout, "status tells what "+k.UID+" did not start with", func() (string, bool) {
			status := c.Ctl("status")
			return status, output.MatchString(status)
		})
	}
	if now, _ := pair(c); now != master {
		t.Errorf("%s became master, though that of %s could start", now.UID, master.UID)
	}
	c.Patch(`{"pgParameters":{"shared_preload_libraries":null}}`)
	noProblems()
}

// If PostgreSQL rejects a value, the last accepted one stays in effect, across restarts of PostgreSQL
// and of the keeper. A standby that never had one uses the default.
func TestRejectedValueKeepsLastAcceptedValue(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"shared_buffers": "24MB", "max_connections": "120"})})})
	const show = "select current_setting('shared_buffers'), current_setting('max_connections')"
	wantReported := func(who, name, instead string) {
		t.Helper()
		want := regexp.MustCompile(who + ": pgParameters: PostgreSQL refuses " + name + ": .*; " + instead)
		harness.Await(t, waitTimeout, "status has "+want.String(), func() (string, bool) {
			status := c.Ctl("status")
			return status, want.MatchString(status)
		})
	}
	const all, stays = "keepers keeper0, keeper1", "its last accepted value stays in use: "
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, show, "24MB|120")
	}
	typo := `{"pgParameters":{"shared_buffers":"9GBB"}}`
	c.Patch(typo)
	wantReported(all, "shared_buffers", stays+"24MB")
	// The same applies to a parameter that requires a restart.
	c.Patch(`{"pgParameters":{"max_connections":"130"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "select pending_restart from pg_settings where name = 'max_connections'", "true")
	}
	c.Patch(`{"pgParameters":{"max_connections":"14O"}}`)
	wantReported(all, "max_connections", stays+"130")
	master, standby := pair(c)
	standby.KillPostgres()
	standby.SQL().AwaitQuery(waitTimeout, show, "24MB|130")
	for _, k := range []*harness.Keeper{standby, master} {
		k.Restart()
		k.SQL().AwaitQuery(waitTimeout, show, "24MB|130")
	}
	wantReported(all, "shared_buffers", stays+"24MB")
	c.AwaitHealthy(2*waitTimeout, 2)
	added := c.AddKeeper()
	added.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	builtIn := master.SQL().Query( // 8MB before PostgreSQL 15
		"select boot_val::int / 128 || 'MB' from pg_settings where name = 'shared_buffers'")
	added.SQL().AwaitQuery(waitTimeout, show, builtIn+"|130") // max_connections as its master has it
	wantReported("keeper "+added.UID, "shared_buffers", "it is left out, as if it were not set")
}

// Only the running server knows the parameters of its extensions.
func TestInvalidParameterOfAnExtensionIsReported(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"shared_preload_libraries": "pg_stat_statements"})})})
	c.Patch(`{"pgParameters":{"pg_stat_statements.track":"some","pg_stat_statements.max":"999"}}`)
	harness.Await(t, waitTimeout, "status reports only the invalid value", func() (string, bool) {
		status := c.Ctl("status")
		return status, strings.Contains(status, "refuses pg_stat_statements.track") &&
			!strings.Contains(status, "refuses pg_stat_statements.max")
	})
}

// Of the values for wal_level, only logical has an effect (CFG-2).
func TestWalLevelIsReplicaOrLogical(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{"failInterval": "20s"})})
	k := c.Keepers[0]
	mark := k.Mark()
	c.Patch(`{"pgParameters":{"wal_level":"archive"}}`)
	c.AwaitData(waitTimeout, "the change is applied", func(cd *cluster.ClusterData) bool {
		db := cd.Master()
		return db.Spec.PGParameters["wal_level"] == "archive" && db.Status.CurrentGeneration == db.Generation
	})
	if k.Logged(mark, "postgres parameters changed") {
		t.Error("wal_level archive counts as a change")
	}
	k.Restart()
	k.SQL().AwaitQuery(waitTimeout, "show wal_level", "replica")
	c.Patch(`{"pgParameters":{"wal_level":"logical"}}`)
	k.SQL().AwaitQuery(waitTimeout, "select setting, pending_restart from pg_settings where name = 'wal_level'",
		"replica|true")
	k.Restart()
	k.SQL().AwaitQuery(waitTimeout, "show wal_level", "logical")
}

// ALTER SYSTEM fails and has no effect (CFG-4).
func TestAlterSystemFails(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(
		harness.Spec{"failInterval": "20s", "pgParameters": harness.Parameters(map[string]string{"fsync": "on"})},
	)
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: spec})
	k := c.Keepers[0]
	before := k.SQL().Query("show work_mem")
	_, err := k.SQL().Try(waitTimeout, "alter system set work_mem = '123MB'")
	want := `could not fsync file "postgresql.auto.conf": Invalid argument`
	if harness.MajorVersion(t) >= 17 {
		want = "ALTER SYSTEM is not allowed in this environment"
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("alter system: %v, want %s", err, want)
	}
	k.Restart()
	k.SQL().AwaitQuery(waitTimeout, "show work_mem", before)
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

// pair is the master and the standby of a cluster of two.
func pair(c *harness.Cluster) (master, standby *harness.Keeper) {
	master, standbys := c.Roles()
	return master, standbys[0]
}

// The setting automaticPgRestart decides whether a parameter that needs a restart gets one (CFG-6).
func TestAutomaticRestart(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"automaticPgRestart": true, "pgParameters": harness.Parameters(map[string]string{"max_connections": "100"})})})
	k := c.Keepers[0]
	k.SQL().AwaitQuery(waitTimeout, "show max_connections", "100")
	c.Patch(`{"pgParameters":{"max_connections":"150"}}`)
	k.SQL().AwaitQuery(20*time.Second, "show max_connections", "150")
	c.Patch(`{"automaticPgRestart":false}`)
	c.Patch(`{"pgParameters":{"max_connections":"200"}}`)
	k.SQL().AwaitQuery(waitTimeout, "select pending_restart from pg_settings where name = 'max_connections'", "true")
	harness.Consistently(t, 10*time.Second, "max_connections is 150", func() (string, bool) {
		got, err := k.SQL().Try(5*time.Second, "show max_connections")
		return fmt.Sprint(got, err), got == "150"
	})
}

// A standby can't run with a lower max_connections than its master. So a higher value is applied to
// the standbys first and a lower one to the master first, and no standby stops (CFG-6, defect 94).
func TestRollingRestartOrder(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"automaticPgRestart": true,
		"failInterval":       "20s",
		"pgParameters":       harness.Parameters(map[string]string{"max_connections": "100"}),
	})})
	master, _ := c.Roles()
	started := func(k *harness.Keeper) string {
		return k.SQL().Query("select extract(epoch from pg_postmaster_start_time())::numeric(20,3)")
	}
	for _, step := range []struct {
		connections, workers string
		masterFirst          bool
	}{{"150", "8", false}, {"120", "8", true}, {"100", "12", true}} {
		c.Patch(
			fmt.Sprintf(`{"pgParameters":{"max_connections":%q,"max_worker_processes":%q}}`, step.connections, step.workers),
		)
		for _, k := range c.Keepers {
			k.SQL().AwaitQuery(4*waitTimeout,
				"select current_setting('max_connections'), current_setting('max_worker_processes')",
				step.connections+"|"+step.workers)
		}
		c.AwaitHealthy(2*waitTimeout, 3)
		for _, k := range c.Keepers {
			if k != master && (started(master) < started(k)) != step.masterFirst {
				t.Errorf("max_connections %s: master started at %s, %s at %s", step.connections, started(master), k.UID, started(k))
			}
		}
	}
	for _, k := range c.Keepers {
		if k.Logged(0, "failed to start postgres") {
			t.Errorf("%s was kept from starting by its settings", k.UID)
		}
	}
	c.AwaitMaster(waitTimeout, master)

	// Restarts that were pending when automaticPgRestart is enabled are rolled out too.
	c.Patch(`{"automaticPgRestart":false}`)
	c.Patch(`{"pgParameters":{"max_connections":"130"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(2*waitTimeout, "select pending_restart from pg_settings where name = 'max_connections'", "true")
	}
	c.AwaitData(2*waitTimeout, "it is known who has to restart", func(cd *cluster.ClusterData) bool {
		for _, db := range cd.DBs {
			if !db.Status.RestartDue || db.Status.CurrentGeneration != db.Generation {
				return false
			}
		}
		return true
	})
	c.Patch(`{"automaticPgRestart":true}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(4*waitTimeout, "show max_connections", "130")
	}
	c.AwaitHealthy(2*waitTimeout, 3)
	_, standbys := c.Roles()
	slices.SortFunc(standbys, func(a, b *harness.Keeper) int { return strings.Compare(a.UID, b.UID) })
	if a, b, last := started(standbys[0]), started(standbys[1]), started(master); a >= b || b >= last {
		t.Errorf("the standbys started at %s and %s, the master at %s", a, b, last)
	}

	// Parameters that prevent PostgreSQL from starting take down only the first instance.
	before := []string{started(standbys[1]), started(master)}
	c.Patch(`{"pgParameters":{"shared_preload_libraries":"no_such_library"}}`)
	harness.Await(t, 2*waitTimeout, "status tells that a standby does not start", func() (string, bool) {
		status := c.Ctl("status")
		return status, strings.Contains(status,
			"keeper "+standbys[0].UID+": pgParameters: PostgreSQL did not start with the change of shared_preload_libraries")
	})
	c.AwaitHealthy(2*waitTimeout, 3) // it is back, without them
	c.AwaitData(waitTimeout, "the others have taken what needs no restart", func(cd *cluster.ClusterData) bool {
		return cd.Master().Status.CurrentGeneration == cd.Master().Generation
	})
	if now := []string{started(standbys[1]), started(master)}; !slices.Equal(now, before) {
		t.Errorf("the others started at %v, and again at %v", before, now)
	}
	c.Patch(`{"pgParameters":{"shared_preload_libraries":null}}`)
	c.AwaitHealthy(2*waitTimeout, 3)
	c.AwaitMaster(waitTimeout, master)
}

// The advertised address is published, and may differ from the listen address (CFG-7).
func TestAdvertisedAddress(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	c.AddSentinel(c.WriteSpec(harness.FastSpec(nil))).Start()
	k := c.AddKeeper()
	k.Flags = []string{"--pg-advertise-address=6.6.6.6", "--pg-advertise-port=6666"}
	k.Start()
	c.AwaitData(60*time.Second, "the advertised address is recorded", func(cd *cluster.ClusterData) bool {
		m := cd.Master()
		return m != nil && m.Status.ListenAddress == "6.6.6.6" && m.Status.Port == "6666"
	})
	k.SQL().AwaitQuery(waitTimeout, "select inet_server_addr(), inet_server_port()", "127.0.0.1|"+k.Port)
}

// Parameters and pg_hba lines reach standby and master, also after they have
// changed roles.
func TestParametersReachEveryInstance(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	master, standby := pair(c)
	c.Patch(`{"pgParameters":{"work_mem":"5MB"},"pgHBA":["host all all 127.0.0.1/32 md5"]}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
		k.SQL().AwaitQuery(waitTimeout,
			"select count(*) from pg_hba_file_rules where address = '127.0.0.1' and user_name = '{all}'", "1")
	}
	c.AwaitHealthy(waitTimeout, 2) // a standby that has not applied its spec is ineligible
	c.AwaitCaughtUp(waitTimeout, master, standby)
	c.Ctl("failkeeper", master.UID)
	c.AwaitMaster(waitTimeout, standby)
	c.Patch(`{"pgParameters":{"work_mem":"6MB"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(2*waitTimeout, "show work_mem", "6MB")
	}
}

// HA-8 for a proxy's client: the route moves with the master's address.
func TestRouteFollowsChangedPort(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 1, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"failInterval": "20s"}),
	})
	k := c.Keepers[0]
	k.Stop()
	k.Port = strconv.Itoa(servers.Port(t))
	k.Start()
	c.AwaitRoute(waitTimeout, k)
}
