//go:build integration

package integration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

func TestNewClusterIsSynchronousWithAnyNumberOfKeepers(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(nil)
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Spec: spec})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.Throttle(10 * time.Millisecond)
	w.AwaitRows(t, waitTimeout, 20)

	c.WantCtl(0, "omits it: synchronousReplication", "update", "--file", c.WriteSpec(spec))
	standby := c.AddKeeper()
	standby.Start()
	c.AwaitHealthy(2*waitTimeout, 2)
	awaitStatus(t, c, waitTimeout, "a successor", func(s status) bool { return s.Failover.Successor == standby.UID })

	// The standby receives nothing for a moment, in which an asynchronous master would acknowledge commits.
	master := c.Keepers[0]
	master.SignalServer("walsender", unix.SIGSTOP)
	time.Sleep(300 * time.Millisecond)
	master.Kill()
	master.KillAllOfPostgres()
	c.AwaitRoute(2*waitTimeout, standby)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())
}

// The second command finds its values in the spec, but they are those of the first, which takes them back.
func TestUpdateFailsIfAnOverlappingOneIsRolledBack(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{"failInterval": "20s"})})
	c.Keepers[0].Process.Freeze()
	first := c.StartCtl("update", "--patch", `{"pgParameters":{"work_mem":"7MB","lock_timeout":"long"}}`)
	first.AwaitLog(waitTimeout, 0, "changed the cluster spec")
	second := c.StartCtl("update", "--patch", `{"pgParameters":{"work_mem":"7MB"}}`)
	second.AwaitLog(waitTimeout, 0, "no setting of the cluster spec has changed")
	c.Keepers[0].Process.Resume()

	if code := first.AwaitExit(waitTimeout); code != 1 || !first.Logged(0, "the previous spec was restored") {
		t.Fatalf("the first command exits with %d: %s", code, first.Log())
	}
	if code := second.AwaitExit(waitTimeout); code != 1 || !second.Logged(0, "not in force: pgParameters.work_mem") {
		t.Errorf("the second command exits with %d: %s", code, second.Log())
	}
}

func TestMistakenUpdateLeavesTheClusterAsItWas(t *testing.T) {
	t.Parallel()
	const rule = "host all app 127.0.0.0/8 md5"
	parameters := harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": "true"})
	spec := harness.FastSpec(harness.Spec{"pgParameters": parameters, "pgHBA": []string{rule}})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	master, _ := pair(c)
	before := c.Ctl("spec")

	for _, patch := range []string{
		`{"pgHBA":["host all app all reject","host all all all mdfive"],"pgParameters":{"work_mem":"7MB"}}`,
		`{"pgParameters":{"archive_mode":"allways","work_mem":"7MB"}}`,
	} {
		c.WantCtl(1, "the previous spec was restored", "update", "--patch", patch)
		if after := c.Ctl("spec"); after != before {
			t.Errorf("after %s the spec is %s, want %s", patch, after, before)
		}
		master.SQL().AwaitQuery(waitTimeout, "show work_mem", "4MB")
	}

	// A value that was rejected earlier doesn't fail another change.
	c.PatchWithoutWaiting(`{"pgParameters":{"lock_timeout":"long"}}`)
	c.WantCtl(0, "refuses lock_timeout", "update", "--patch", `{"pgParameters":{"work_mem":"7MB"}}`)

	c.WantCtl(1, "--replace", "init", "--yes")
	c.WantCtl(0, "omits it: pgHBA", "update", `{"initMode":"new","pgParameters":{"work_mem":"8MB"}}`)
	master.SQL().AwaitQuery(waitTimeout, "show work_mem", "8MB")
	master.SQL().AwaitQuery(waitTimeout, "show archive_command", "true")
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_hba_file_rules where user_name = '{all}'", "0")
}

// largeHBA returns lines of pgHBA that take about size bytes.
func largeHBA(size int) []string {
	return slices.Repeat([]string{fmt.Sprintf("%-997s", "host all all 127.0.0.0/8 md5 #")}, size/1000)
}

// The largest spec that update accepts leaves room for a failover, but not for another standby.
func TestSpecMustLeaveRoomForAFailover(t *testing.T) {
	t.Parallel()
	for name, kubernetes := range map[string]bool{"selected store": false, "kubernetes": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			failOverWithLargestSpec(t, harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Kubernetes: kubernetes}))
		})
	}
}

func failOverWithLargestSpec(t *testing.T, c *harness.Cluster) {
	master, standby := pair(c)

	refusals := 0
	for size := 600_000; ; size = size * 97 / 100 {
		patch, err := json.Marshal(harness.Spec{"pgHBA": largeHBA(size)})
		must(t, err)
		_, stderr, code := c.RunCtl(string(patch), "update", "--patch", "--file", "-")
		if code == 0 {
			break
		}
		if refusals++; !strings.Contains(stderr, "the store has room for") {
			t.Fatalf("update with %d bytes: %s", size, stderr)
		}
	}
	if refusals == 0 {
		t.Fatal("the largest spec was accepted")
	}

	c.AddKeeper().Start()
	c.AwaitProblem(waitTimeout, "status", "would be too large (keeper2)")
	c.AwaitCaughtUp(waitTimeout, master, standby)
	master.KillBoth()
	c.AwaitRoute(2*waitTimeout, standby)
}

// A stored spec may be too large already, because no earlier version has checked it.
func TestStatusPromisesNoFailoverWhileTheLeaderCannotWrite(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1})
	size := map[string]int{servers.Consul: 200_000, servers.Kubernetes: 100_000}[c.Server.Backend]
	must(t, c.Store.Update(t.Context(), func(cd *cluster.ClusterData) error {
		cd.Cluster.Spec.PGHBA = largeHBA(cmp.Or(size, 465_000))
		return nil
	}))
	awaitStatus(t, c, waitTimeout, "no successor", func(s status) bool {
		return s.Failover.Successor == "" && strings.Contains(s.Failover.Text, "can't write to the store")
	})
	c.AwaitProblem(waitTimeout, "status", "can't write the cluster data")

	c.Patch(`{"maxStandbyLag": 1000000}`)
	c.Patch(`{"pgHBA": null}`)
	awaitStatus(t, c, waitTimeout, "a successor", func(s status) bool {
		return s.Failover.Successor != "" && len(s.Problems) == 0
	})
}

func TestNearMissInTheInitialSpecCreatesNoCluster(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{NoWait: true, Spec: harness.Spec{"initMode": "new", "pg_hba": []string{}}})
	c.Sentinels[0].AwaitLog(waitTimeout, 0, "did you mean pgHBA?")
	if cd, err := c.TryData(); cd != nil || err != nil {
		t.Fatalf("got the cluster data %v and the error %v, want neither", cd, err)
	}

	c.Ctl("init", "--yes", "--file", c.WriteSpec(harness.FastSpec(nil)))
	c.Sentinels[0].Stop()
	c.Sentinels[0].Start()
	c.AddKeeper().Start()
	c.AwaitHealthy(2*waitTimeout, 1)
}
