//go:build integration

package integration

import (
	"regexp"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// Invalid entries of pgParameters and pgHBA are reported by status, the valid ones take
// effect, and PostgreSQL restarts after a crash, even with a value that is only rejected at start-up
// (CFG-1, extended).
func TestInvalidParametersAreReportedAndSkipped(t *testing.T) {
	t.Parallel()
	// Otherwise the standby may take over from the crashed master between that master's two starts.
	spec := harness.FastSpec(harness.Spec{"fastFailover": false, "failInterval": "20s"})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	if _, output, code := c.RunCtl("", "update", "-p",
		`{"pgParameters":{"log-min-duration-statement":"1s"}}`); code != 1 ||
		!strings.Contains(output, "not a valid parameter name") {
		t.Errorf("update takes a name that is none: exit status %d, %s", code, output)
	}
	c.PatchWithoutWaiting(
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
	c.PatchWithoutWaiting(typo)
	wantReported(all, "shared_buffers", stays+"24MB")
	// The same applies to a parameter that requires a restart.
	c.Patch(`{"pgParameters":{"max_connections":"130"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "select pending_restart from pg_settings where name = 'max_connections'", "true")
	}
	c.PatchWithoutWaiting(`{"pgParameters":{"max_connections":"14O"}}`)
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
	c.PatchWithoutWaiting(`{"pgParameters":{"pg_stat_statements.track":"some","pg_stat_statements.max":"999"}}`)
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
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{"failInterval": "20s"})})
	k := c.Keepers[0]
	before := k.SQL().Query("show work_mem")
	_, err := k.SQL().Try(waitTimeout, "alter system set work_mem = '123MB'")
	want := `could not open file "postgresql.auto.conf.tmp": Permission denied`
	if harness.MajorVersion(t) >= 17 {
		want = "ALTER SYSTEM is not allowed in this environment"
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("alter system: %v, want %s", err, want)
	}
	k.Restart()
	k.SQL().AwaitQuery(waitTimeout, "show work_mem", before)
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
