//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// These tests run the commands that status and doctor suggest, as they are printed.

// A standby cluster is healthy while its primary is idle, and not while the network drops its packets. The time since
// the last message doesn't start again when the WAL receiver gives up.
func TestStatusReportsStandbyClusterThatIsCutOffSilently(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	relay := servers.StartRelay(t, &servers.Store{Endpoint: "tcp://127.0.0.1:" + primary.Port})
	_, port, _ := strings.Cut(relay.Endpoint, "127.0.0.1:")
	c := standbyCluster(t, primary, 1, harness.Spec{"standbySettings": harness.Spec{"primaryConninfo": fmt.Sprintf(
		"host=127.0.0.1 port=%s user=%s password=%s sslmode=disable",
		port, harness.Replication, harness.ReplicationPassword)}}, nil)
	k := c.Keepers[0]
	primary.SQL().Query("insert into rows values (2)")

	isStreaming := func() (string, bool) {
		time.Sleep(500 * time.Millisecond)
		out := c.Ctl("status")
		isShown := strings.Contains(out, "Upstream: 127.0.0.1 port "+port+"; streaming, last heard")
		return out, isShown && !strings.Contains(out, "Problems")
	}
	harness.Await(t, waitTimeout, "status shows the primary", isStreaming)
	harness.Consistently(t, 20*time.Second, "an idle primary is no problem", isStreaming)
	if value, merged := c.Data().Cluster.Spec.PGParameters["wal_receiver_timeout"]; merged {
		t.Errorf("the keeper's wal_receiver_timeout, %s, has been merged into the spec", value)
	}

	relay.Partition()
	cutOff := time.Now()
	primary.SQL().Query("insert into rows values (3)")
	awaitStatus(t, c, waitTimeout, "the primary is lost", func(s status) bool { return s.has("primary-lost") })
	// PostgreSQL 19 also shows the next WAL receiver, which can't connect.
	k.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_wal_receiver where status <> 'connecting'", "0")
	awaitProblem(t, c, "has received no WAL from its primary")

	var report struct {
		Upstream struct{ LastHeardSeconds float64 }
	}
	elapsed := time.Since(cutOff)
	must(t, json.Unmarshal([]byte(c.Ctl("status", "-f", "json-v2")), &report))
	if got := report.Upstream.LastHeardSeconds; got < elapsed.Seconds()-1 {
		t.Errorf("the primary was last heard %v s ago, but has been cut off for %s", got, elapsed)
	}

	c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "status", "stolonctl promote"))
	k.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	awaitStatus(t, c, waitTimeout, "healthy after the promotion", func(s status) bool { return s.Condition == "healthy" })
}

// After a power cut, a standby's WAL files are empty, and the master has removed that WAL. Its old data is kept.
func TestStandbyWithEmptyWALIsOfferedReinit(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int64{"no bytes": 0, "zeros": 16 << 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
				"pgParameters": harness.Parameters(map[string]string{"wal_keep_size": "0"}),
			})})
			master, standby := pair(c)
			master.SQL().Query("create table rows as select 1 as n")
			needed := master.SQL().Query(currentSegment)
			harness.Await(t, waitTimeout, "the master has removed "+needed, func() (string, bool) {
				master.SQL().Query("select pg_switch_wal()")
				master.SQL().Query("checkpoint")
				c.AwaitCaughtUp(waitTimeout, master, standby)
				_, err := os.Stat(filepath.Join(master.PGDir(), "pg_wal", needed))
				return "", err != nil
			})

			standby.KillBoth()
			files, err := filepath.Glob(filepath.Join(standby.PGDir(), "pg_wal", "*"))
			must(t, err)
			for _, file := range files {
				if wal.IsSegmentName(filepath.Base(file)) {
					must(t, os.Truncate(file, 0))
					must(t, os.Truncate(file, size))
				}
			}
			standby.Start()

			c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "status", "stolonctl reinit"))
			standby.SQL().AwaitQuery(waitTimeout, allRows, "1")

			c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "doctor", filepath.Join(standby.DataDir, "postgres.aside")))
			c.AwaitResolved(waitTimeout, "doctor", event.OldDataKept)
			c.AwaitHealthy(waitTimeout, 2)
		})
	}
}

func TestDoctorsCommandsChangeParameters(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	master, _ := c.Roles()

	c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "doctor", "max_slot_wal_keep_size"))
	master.SQL().AwaitQuery(waitTimeout, "select current_setting('max_slot_wal_keep_size') = '-1'", "false")

	c.Patch(`{"pgParameters": {"max_files_per_process": "900"}}`)
	harness.Await(t, waitTimeout, "both instances wait for a restart", func() (string, bool) {
		out := c.Ctl("status", "-f", "json-v2")
		return out, strings.Count(out, "restartPending") == 2 && strings.Contains(out, `"successor"`)
	})
	c.Paste(2*waitTimeout, c.AwaitRemedy(waitTimeout, "doctor", "stolonctl restart"))
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show max_files_per_process", "900")
	}
}

// A logical upgrade creates a subscription in each database, also in one without tables.
func TestSubscriptionInEmptyDatabaseIsNoProblem(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(nil)})
	c.AwaitHealthy(waitTimeout, 1)
	c.Keepers[0].SQL().Query("create database empty")
	sql := c.Keepers[0].SQL().With("dbname=empty")
	awaitReport := func() {
		t.Helper()
		c.Ctl("restart", "--yes", "--all") // a new postmaster gets a checkup at once
		awaitProblem(t, c, "Subscription s in database empty")
	}

	sql.Query("create subscription s connection 'host=/nonexistent' publication p with (connect = false)")
	awaitReport()
	sql.Query("alter subscription s enable")
	c.AwaitResolved(waitTimeout, "status", event.SubscriptionStopped)
	sql.Query("create table t (n int)")
	awaitReport()
}

// A standby cluster has a successor, but no switchover.
func TestDoctorsCommandRestartsAStandbyCluster(t *testing.T) {
	t.Parallel()
	a := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1})
	b := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(a.StandbyClusterSpec())})
	b.Patch(`{"pgParameters": {"shared_buffers": "17MB"}}`)
	awaitStatus(t, b, waitTimeout, "the master needs a restart, and has a successor", func(s status) bool {
		return b.Data().Master().Status.RestartDue && s.Failover.Successor != ""
	})

	b.Paste(2*waitTimeout, b.AwaitRemedy(waitTimeout, "doctor", "stolonctl restart"))
	for _, k := range b.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show shared_buffers", "17MB")
	}
}
