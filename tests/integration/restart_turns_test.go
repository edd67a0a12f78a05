//go:build integration

package integration

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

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

func TestRestartStopsAtTheFirstFailure(t *testing.T) {
	t.Parallel()
	cert, key := certs.New(t, t.TempDir(), "authority").Sign("server")
	c := harness.Start(t, harness.Options{Keepers: 3, Spec: harness.FastSpec(harness.Spec{
		"failInterval": "20s",
		"pgParameters": harness.Parameters(map[string]string{"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key}),
	})})
	master, standbys := c.Roles()
	slices.SortFunc(standbys, func(a, b *harness.Keeper) int { return strings.Compare(a.UID, b.UID) })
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
		c.Patch(`{"pgParameters":` + parameters + `}`)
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
