//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// A keeper's own parameters apply from its first start, and reach no other keeper, no backup and no later cluster.
func TestOwnParametersStayWithTheirKeeper(t *testing.T) {
	t.Parallel()
	const show = "select current_setting('shared_buffers'), current_setting('work_mem')"
	own := harness.Spec{"keeper0": harness.Spec{"pgParameters": harness.Spec{"shared_buffers": "24MB", "work_mem": "7MB"}}}
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{"keepers": own})})
	first, second := c.Keepers[0], c.AddKeeper()
	second.Start()
	c.AwaitHealthy(waitTimeout, 2)
	first.SQL().AwaitQuery(waitTimeout, show, "24MB|7MB")
	second.SQL().AwaitQuery(waitTimeout, show, "16MB|4MB")
	wantCommon := func(when string) {
		t.Helper()
		if got := c.Data().Cluster.Spec.PGParameters; got["shared_buffers"] != "16MB" || got["work_mem"] != "" {
			t.Errorf("%s, pgParameters is %v", when, got)
		}
	}
	wantCommon("after the initialization")
	if text, err := os.ReadFile(filepath.Join(first.PGDir(), "postgresql.conf")); err != nil ||
		strings.Contains(string(text), "24MB") || strings.Contains(string(text), "7MB") {
		t.Errorf("backups get this postgresql.conf (%v):\n%s", err, text)
	}

	c.WantCtl(1, "the previous spec was restored", "update", "-p", "keepers: {keeper1: {pgParameters: {work_mem: much}}}")
	const change = "keepers: {keeper1: {pgParameters: {shared_buffers: 20MB}}}"
	c.WantCtl(0, "restarted for shared_buffers on keeper1.", "update", "--patch", "--dry-run", change)
	pid := first.Postmaster()
	c.Ctl("update", "--patch", change)
	c.Ctl("restart", "--pending", "--yes")
	second.SQL().AwaitQuery(waitTimeout, show, "20MB|4MB")
	if first.Postmaster() != pid {
		t.Error("the master was restarted too")
	}

	old := c.Data().Cluster.UID
	c.Ctl("init", "--yes", `{"initMode": "existing", "existingConfig": {"keeperUID": "keeper0"}}`)
	c.AwaitData(2*waitTimeout, "the data is adopted", func(cd *cluster.ClusterData) bool {
		return cd.Cluster.UID != old && cd.Cluster.Status.Phase == cluster.Normal
	})
	wantCommon("after an adoption")
}

func TestSpecDecidesTheKeepersParts(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	reports, other := standbys[0], standbys[1]
	if reports != c.SyncStandby() {
		reports, other = other, reports
	}
	w := harness.StartWriter(c.Proxies[0].SQL())
	section := func(k *harness.Keeper, fields string) string { return "keepers: {" + k.UID + ": {" + fields + "}}" }

	c.Ctl("update", "--patch", section(reports, "canBeMaster: false, canBeSynchronousReplica: false"))
	awaitOnlyInSync(t, c, other)
	c.WantCtl(1, "canBeMaster", "switchover", "--yes", "--to", reports.UID)
	c.WantCtl(1, "did you mean "+other.UID, "switchover", "--yes", "--to", strings.ToUpper(other.UID)+".example.com")
	c.WantCtl(1, "no healthy standby could take over", "update", "--patch", section(other, "priority: 0"))
	c.WantCtl(1, "writes would wait", "update", "--patch", section(other, "canBeSynchronousReplica: false"))

	c.Ctl("update", "--patch", section(master, "canBeMaster: false"))
	w.AwaitRows(t, waitTimeout, 20)
	c.AwaitHeartbeats(waitTimeout, master)
	if now, _ := c.Roles(); now != master {
		t.Errorf("the master has moved to %s", now.UID)
	}

	c.Ctl("update", "--patch", section(reports, "canBeMaster: null, canBeSynchronousReplica: null, priority: 200"))
	awaitOnlyInSync(t, c, reports)
	master.KillBoth()
	c.AwaitMaster(waitTimeout, reports)
	w.AwaitRows(t, waitTimeout, 20)
	w.WantAll(t, c.Proxies[0].SQL())
}

// With remote_apply, the advice of "stolonctl doctor" makes the read-only port show each client its own writes.
func TestUnlistedStandbyLeavesTheReadOnlyPort(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{"synchronous_commit": "remote_apply"})
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "pgParameters": parameters})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	replicas := c.Proxies[0].SQL()
	replicas.Port = strconv.Itoa(servers.Port(t))
	restartWithHTTP(t, c.Proxies[0], "--replica-port="+replicas.Port)

	c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "doctor", "servesReplicaPort"))
	c.AwaitResolved(waitTimeout, "doctor", event.UnlistedReplica)
	listed := c.SyncStandby()
	harness.Await(t, waitTimeout, "all sessions reach the listed standby", func() (string, bool) {
		for range 4 { // each goes to the standby with the fewest sessions
			replicas.Hold("select 1")
			if port := replicas.Query("select inet_server_port()"); port != listed.Port {
				return "port " + port, false
			}
		}
		return "", true
	})
}
