//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// The streams outlast a change of the password, but no standby could connect to a new master.
func TestSwitchoverTestsTheReplicationLogin(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"all", "strict"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "defaultSUReplAccessMode": mode})
			c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
			setPassword := func(password string) {
				c.AwaitHealthy(waitTimeout, 3)
				c.AwaitSynchronous(waitTimeout)
				master, standbys := c.Roles()
				master.SQL().Query(fmt.Sprintf("alter role %s password '%s'", harness.Replication, password))
				c.AwaitCaughtUp(waitTimeout, master, standbys...)
			}
			const failure = "password authentication failed"

			setPassword("changed")
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 5)
			c.WantCtl(1, failure, "switchover", "--dry-run")
			c.WantCtl(1, failure, "switchover", "--yes")
			c.WantCtl(1, failure, "restart", "--all", "--yes")
			c.WantCtl(0, failure, "failkeeper", "--dry-run", readStatus(t, c).Master)
			awaitStatus(t, c, waitTimeout, "writes would wait after a failover", func(s status) bool {
				return strings.Contains(s.Failover.Text, "writes would wait")
			})
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 5)
			if n := w.Connections(); n > 0 {
				t.Errorf("%d connections have ended, want none", n)
			}
			w.Stop()

			setPassword(harness.ReplicationPassword)
			c.WantCtl(0, "switched over", "switchover", "--yes")

			setPassword("changed")
			c.WantCtl(4, failure, "switchover", "--yes", "--force", "--timeout=8s")
			c.WantCtl(4, "commits still wait", "wait", "--timeout=1s")
		})
	}
}

func TestSwitchoverNamesARejectedSuperuser(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2})
	master, _ := c.Roles()

	master.SQL().Query("alter role " + harness.Superuser + " password 'changed'")
	harness.Await(t, 2*waitTimeout, "the keeper reports the rejection", func() (string, bool) {
		problems := fmt.Sprint(c.Problems("status"))
		return problems, strings.Contains(problems, "as superuser") && strings.Contains(problems, master.UID)
	})
	c.WantCtl(1, "can't log in at the master: password authentication failed", "switchover", "--yes", "--timeout=3s")
}

func TestRestartReportsThatCommitsWait(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()

	master.SQL().Query("alter role " + harness.Replication + " password 'changed'")
	master.SQL().Query("select count(pg_terminate_backend(pid)) from pg_stat_replication")
	awaitStatus(t, c, waitTimeout, "commits wait", func(s status) bool { return s.has("writes-blocked") })
	c.WantCtl(4, "commits still wait", "restart", "--yes", "--timeout=8s", standbys[0].UID)
}

// The standby accepts the old password, because it has not replayed the change.
func TestPlannedWorkTestsTheLoginAtTheMaster(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "failInterval": "20s"})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	standby := standbys[0]
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.Throttle(100 * time.Millisecond)
	const failure = "password authentication failed"

	standby.SQL().Query("select pg_wal_replay_pause()")
	master.SQL().Query("alter role " + harness.Replication + " password 'changed'")
	c.WantCtl(1, failure, "switchover", "--yes")
	c.WantCtl(1, failure, "switchover", "--dry-run")
	standby.SQL().Query("select pg_wal_replay_resume()")

	c.WantCtl(1, failure, "restart", "--yes", standby.UID)
	c.WantCtl(1, failure, "restart", "--yes", "--in-place", master.UID)
	c.Patch(`{"automaticPgRestart":true,"pgParameters":{"max_connections":"150"}}`)
	awaitStuckRestart(t, c, standby)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 5)

	master.SQL().Query(fmt.Sprintf("alter role %s password '%s'", harness.Replication, harness.ReplicationPassword))
	master.SQL().AwaitQuery(2*waitTimeout, "show max_connections", "150")
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 5)
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())
}
