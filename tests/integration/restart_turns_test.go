//go:build integration

package integration

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
)

func awaitStuckRestart(t *testing.T, c *harness.Cluster, k *harness.Keeper) {
	t.Helper()
	harness.Await(t, 3*waitTimeout, "status names the keeper that stops the restart", func() (string, bool) {
		problems := c.Problems("status")
		return fmt.Sprint(problems), slices.ContainsFunc(problems, func(p event.Problem) bool {
			return p.Code == event.RestartStuck && strings.Contains(p.Text, k.UID)
		})
	})
}

// startOrder returns the UIDs of the keepers in the order in which their instances were started.
func startOrder(c *harness.Cluster) string {
	byStart := map[string]string{}
	for _, k := range c.Keepers {
		byStart[k.SQL().Query("select extract(epoch from pg_postmaster_start_time())::numeric(20,6)")] = k.UID
	}
	var order []string
	for _, start := range cluster.SortedKeys(byStart) {
		order = append(order, byStart[start])
	}
	return strings.Join(order, ", ")
}

// One standby can't replace its postgresql.conf, so the other one doesn't get its turn.
func TestStandbyThatAwaitsItsRestartIsElected(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Spec: harness.FastSpec(harness.Spec{"automaticPgRestart": true})})
	master, standbys := c.Roles()
	slices.SortFunc(standbys, func(a, b *harness.Keeper) int { return strings.Compare(c.DB(a).UID, c.DB(b).UID) })
	stuck, sound := standbys[0], standbys[1]
	setMode := func(mode os.FileMode) {
		if err := os.Chmod(stuck.PGDir(), mode); err != nil {
			t.Error(err)
		}
	}
	setMode(0o500)
	defer setMode(0o700)

	c.Patch(`{"pgParameters":{"max_connections":"150"}}`)
	c.AwaitData(waitTimeout, "the waiting standby has recorded its generation", func(cd *cluster.ClusterData) bool {
		db := cd.DBOf(sound.UID)
		return db.Status.RestartDue && db.Status.CurrentGeneration == db.Generation
	})
	awaitStuckRestart(t, c, stuck)
	master.KillBoth()
	c.AwaitMaster(2*waitTimeout, sound)

	setMode(0o700) // the restart continues without the dead keeper
	for _, k := range standbys {
		k.SQL().AwaitQuery(3*waitTimeout, "show max_connections", "150")
	}
}

// standbysInRestartOrder returns the two standbys. The synchronous one is restarted last.
func standbysInRestartOrder(c *harness.Cluster) []*harness.Keeper {
	_, standbys := c.Roles()
	if standbys[0] == c.SyncStandby() {
		slices.Reverse(standbys)
	}
	return standbys
}

func TestRestartStopsAtTheFirstFailure(t *testing.T) {
	t.Parallel()
	cert, key := certs.New(t, t.TempDir(), "authority").Sign("server")
	c := harness.Start(t, harness.Options{Keepers: 3, Spec: harness.FastSpec(harness.Spec{
		"failInterval": "20s",
		"pgParameters": harness.Parameters(map[string]string{"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key}),
	})})
	master, _ := c.Roles()
	standbys := standbysInRestartOrder(c)
	first := standbys[0]
	others := func() []int { return []int{master.Postmaster(), standbys[1].Postmaster()} }
	before := others()

	const inEffect = "select current_setting('shared_preload_libraries'), current_setting('ssl_cert_file')"
	for _, tt := range []struct{ parameters, want string }{
		{`{"shared_preload_libraries":"auto_explian"}`, "|" + cert},
		{`{"shared_preload_libraries":"auto_explain","ssl_cert_file":"missing.crt"}`, "auto_explain|" + cert},
	} {
		parameters := tt.parameters
		postmaster := first.Postmaster()
		c.PatchWithoutWaiting(`{"pgParameters":` + parameters + `}`)
		for range 2 { // a second run doesn't continue with the next instance
			if _, stderr, code := c.RunCtl("", "restart", "--pending"); code != 1 || !strings.Contains(stderr, first.UID) {
				t.Fatalf("%s: got exit code %d and %q, want the failure of %s", parameters, code, stderr, first.UID)
			}
			first.SQL().AwaitQuery(waitTimeout, inEffect, tt.want)
		}
		if first.Postmaster() == postmaster || !slices.Equal(others(), before) {
			t.Fatalf("%s: the instances started in the order %s, want a restart of only %s",
				parameters, startOrder(c), first.UID)
		}
	}

	c.Patch(`{"automaticPgRestart":true}`)
	awaitStuckRestart(t, c, first)
	c.Patch(`{"pgParameters":{"ssl":null,"ssl_cert_file":null}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(3*waitTimeout, "show shared_preload_libraries", "auto_explain")
	}
	c.AwaitResolved(waitTimeout, "status", event.RestartStuck)
	c.AwaitMaster(waitTimeout, master)
}

// The limit is raised by the automatic restart, and returns to its default by one run of the command.
func TestRestartsFollowThePreview(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "failInterval": "20s",
	})})
	master, _ := c.Roles()
	w := harness.StartWriter(c.Proxies[0].SQL())

	for _, tt := range []struct {
		automatic   bool
		value, want string
	}{{true, "150", "150"}, {false, "null", "100"}} {
		c.AwaitHealthy(waitTimeout, 3)
		c.AwaitSynchronous(waitTimeout)
		patch := fmt.Sprintf(`{"automaticPgRestart":%t,"pgParameters":{"max_connections":%s}}`, tt.automatic, tt.value)
		preview := c.Ctl("update", "--dry-run", "--patch", patch)
		c.Ctl("update", "--no-wait", "--patch", patch)
		if !tt.automatic {
			t.Log(c.Ctl("restart", "--pending"))
		}

		for _, k := range c.Keepers {
			k.SQL().AwaitQuery(3*waitTimeout, "show max_connections", tt.want)
		}
		if order := startOrder(c); !strings.Contains(preview, " on "+order+".") {
			t.Errorf("the instances restarted in the order %s, but the preview was:\n%s", order, preview)
		}
		c.AwaitMaster(waitTimeout, master)
	}
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())

	c.Patch(`{"minSynchronousStandbys":2,"maxSynchronousStandbys":2}`)
	if out := c.Ctl("restart", "--all", "--in-place", "--dry-run"); strings.Count(out, "writes wait") != 2 {
		t.Errorf("with two required standbys, the dry run printed %q, want that writes wait for each", out)
	}
}

func TestKeepersRestartWithoutATurnUnderALeaderOf017(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(nil)})
	c.Ctl("update", "--strict", "--patch", `{"pgParameters":{"max_files_per_process":900}}`)
	c.Sentinels[0].Stop()
	defer c.LeadAs017("old")()

	c.Patch(`{"automaticPgRestart":true}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show max_files_per_process", "900")
	}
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

// After a crash, a standby replays each change of the master's limits since its last restartpoint again, and PostgreSQL
// exits at the first that exceeds its own. pg_control has only the last change that was replayed. With those values
// alone, the keeper blamed the spec and reverted it, or its starts failed in turn for the two limits, without end.
//
// A new keeper process learns the earlier values from failed starts. After each it reports a revert of the parameters,
// until its next inspection.
func TestCrashedStandbyReplaysSeveralChangesOfLimits(t *testing.T) {
	t.Parallel()
	const limits = "select current_setting('max_connections'), current_setting('max_worker_processes')"
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"failInterval": "20s",
		"pgParameters": harness.Parameters(map[string]string{"max_connections": "150", "max_worker_processes": "16"}),
	})})
	master, standbys := c.Roles()
	standby := standbys[0]
	checkNoBaseBackup := wantNoBaseBackup(t, standby)

	for _, step := range [][2]string{{"150", "8"}, {"100", "16"}, {"100", "8"}} {
		c.Patch(fmt.Sprintf(`{"pgParameters":{"max_connections":%q,"max_worker_processes":%q}}`, step[0], step[1]))
		c.Ctl("restart", "--yes", "--in-place", master.UID)
		master.SQL().AwaitQuery(waitTimeout, limits, step[0]+"|"+step[1])
	}
	standby.SQL().AwaitQuery(waitTimeout,
		"select pg_last_wal_replay_lsn() >= '"+master.SQL().Query("select pg_current_wal_flush_lsn()")+"'", "true")

	standby.KillBoth()
	mark := standby.Mark()
	standby.Start()
	standby.SQL().AwaitQuery(waitTimeout, limits, "150|16")
	c.AwaitHealthy(waitTimeout, 2)
	if standby.Logged(mark, "reverting them") {
		t.Error("the keeper has logged a revert of the parameters")
	}
	checkNoBaseBackup()

	// The failed starts have reverted no parameter, which would end this command.
	standby.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_settings where pending_restart", "2")
	c.Ctl("restart", "--yes", standby.UID)
	standby.SQL().AwaitQuery(waitTimeout, limits, "100|8")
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
	standbys := standbysInRestartOrder(c)
	c.Patch(`{"automaticPgRestart":true}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(4*waitTimeout, "show max_connections", "130")
	}
	c.AwaitHealthy(2*waitTimeout, 3)
	if a, b, last := started(standbys[0]), started(standbys[1]), started(master); a >= b || b >= last {
		t.Errorf("the standbys started at %s and %s, the master at %s", a, b, last)
	}

	// Parameters that prevent PostgreSQL from starting take down only the first instance.
	standbys = standbysInRestartOrder(c)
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
