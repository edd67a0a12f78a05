//go:build integration

package integration

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

var backupSlot = cluster.WALConsumer{Slot: "stolon_backup"}

// retainingSpec returns a spec with which only slots retain WAL, merged with more.
func retainingSpec(more harness.Spec) harness.Spec {
	spec := harness.FastSpec(harness.Spec{
		"maxRetainedWal": 1024, "usePgrewind": true, "synchronousReplication": true, "sleepInterval": "1s",
		"pgParameters": harness.Parameters(map[string]string{"wal_keep_size": "0", "hot_standby_feedback": "on"}),
	})
	maps.Copy(spec, more)
	return spec
}

// startRetaining starts three keepers with retainingSpec.
func startRetaining(t *testing.T, more harness.Spec) (c *harness.Cluster, master, listed, spare *harness.Keeper) {
	c = harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: retainingSpec(more)})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	listed = c.SyncStandby()
	return c, master, listed, standbys[1-slices.Index(standbys, listed)]
}

// ageWAL removes the present WAL from the instances, unless a slot retains it. In between, their keepers can advance
// the slots. The first keeper has the primary.
func ageWAL(c *harness.Cluster, keepers ...*harness.Keeper) {
	harness.CycleWAL(waitTimeout, 2, keepers[0], keepers[1:]...)
	for range 3 {
		c.AwaitHeartbeats(waitTimeout, keepers[len(keepers)-1])
	}
	harness.CycleWAL(waitTimeout, 2, keepers[0], keepers[1:]...)
}

// awaitReleased waits until the retention slots have reached a new checkpoint. The first keeper has the primary.
func awaitReleased(keepers ...*harness.Keeper) {
	position := keepers[0].SQL().Query("select pg_current_wal_lsn()")
	harness.CycleWAL(waitTimeout, 1, keepers[0], keepers[1:]...)
	for _, k := range keepers {
		k.SQL().AwaitQuery(waitTimeout, "select restart_lsn >= '"+position+"'"+harness.FromRetentionSlot, "true")
	}
}

// wantNoBaseBackup returns a function that checks that the keeper still has its present data directory.
func wantNoBaseBackup(t *testing.T, k *harness.Keeper) (check func()) {
	before, beforeErr := os.Stat(k.PGDir())
	return func() {
		t.Helper()
		if now, err := os.Stat(k.PGDir()); beforeErr != nil || err != nil || !os.SameFile(before, now) {
			t.Fatalf("%s has replaced its data directory (errors: %v, %v)", k.UID, beforeErr, err)
		}
	}
}

// protocol.md K35. The WAL outlasts a restart of the first successor's keeper, and a second change of master.
func TestRetainedWALRewindsACrashedMaster(t *testing.T) {
	t.Parallel()
	c, first, second, third := startRetaining(t, nil)
	awaitReleased(first, second, third)
	c.AwaitRetained(waitTimeout, cluster.WALConsumer{Keeper: first.UID}, c.Keepers...)
	check := wantNoBaseBackup(t, first)
	first.SQL().Query("create table t as select generate_series(1, 1000) n")
	first.KillBoth()
	c.AwaitMaster(waitTimeout, second)
	c.AwaitHealthy(waitTimeout, 2)
	second.Kill()
	second.Start()
	ageWAL(c, second, third)

	harness.Await(t, waitTimeout, "status names the absent keeper", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status", "--format=table")
		return out, strings.Contains(out, "WAL for keeper "+first.UID+" (") && !strings.Contains(out, "suffice")
	})
	second.SQL().Query("delete from t")
	harness.Await(t, waitTimeout, "vacuum removes the rows despite hot_standby_feedback", func() (string, bool) {
		second.SQL().Query("vacuum t")
		size := second.SQL().Query("select pg_relation_size('t')")
		return size, size == "0"
	})
	third.SQL().AwaitQuery(waitTimeout, "select xmin is null and catalog_xmin is null"+harness.FromRetentionSlot, "true")

	c.AwaitSynchronous(waitTimeout)
	c.Ctl("switchover", "--yes", "--to", third.UID)
	c.AwaitHealthy(waitTimeout, 2)
	ageWAL(c, third, second)
	first.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	check()
	first.WantLog("pg_rewind succeeded")
	awaitReleased(third, first, second)

	c.Patch(`{"maxRetainedWal": null}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "select count(*)"+harness.FromRetentionSlot, "0")
	}
}

// The former master's last position is within the limit, but the checkpoint before it is not.
func TestStatusSaysThatRetainedWALMayNotSufficeForARewind(t *testing.T) {
	t.Parallel()
	spec := retainingSpec(harness.Spec{"maxRetainedWal": 64, "synchronousReplication": false})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	old, successor := pair(c)
	awaitReleased(old, successor)
	for range 6 {
		old.SQL().Query("select pg_logical_emit_message(false, 'test', ''), pg_switch_wal()")
	}
	c.AwaitCaughtUp(waitTimeout, old, successor)
	for range 4 {
		c.AwaitHeartbeats(waitTimeout, old, successor)
	}

	old.KillBoth()
	c.AwaitMaster(waitTimeout, successor)
	harness.Await(t, waitTimeout, "status doesn't promise a rewind", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status", "--format=table")
		return out, strings.Contains(strings.Join(strings.Fields(out), " "), "may not suffice for pg_rewind")
	})
}

// Commits wait for the spare. It follows with its data if its WAL was retained, and is otherwise copied.
func TestRetainedWALServesASpareThatReturnsAsTheMasterDies(t *testing.T) {
	t.Parallel()
	for _, limit := range []int{1024, 0} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			t.Parallel()
			spec := harness.Spec{"maxRetainedWal": limit}
			if limit == 0 {
				spec["sleepInterval"], spec["failInterval"] = "5s", "20s"
			}
			c, master, listed, spare := startRetaining(t, spec)
			check := func() { c.AwaitHistory(waitTimeout, "the WAL that it needs, and commits wait") }
			if limit > 0 {
				c.AwaitRetained(waitTimeout, cluster.WALConsumer{Keeper: spare.UID}, listed)
				check = wantNoBaseBackup(t, spare)
			}
			spare.KillBoth()
			ageWAL(c, master, listed)

			master.KillBoth()
			c.AwaitData(waitTimeout, "the listed standby is elected", func(cd *cluster.ClusterData) bool {
				return cd.Master().Spec.KeeperUID == listed.UID
			})
			spare.Start()
			listed.SQL().AwaitQuery(3*waitTimeout, "select sync_state from pg_stat_replication", "sync")
			listed.SQL().Query("create table acknowledged ()")
			check()
		})
	}
}

// pg_receivewal continues after a switchover. If PostgreSQL has invalidated the retention slots, they are created
// again, and both status and the switchover warn.
func TestRetainedWALServesAnAdditionalSlot(t *testing.T) {
	t.Parallel()
	spec := retainingSpec(harness.Spec{"additionalMasterReplicationSlots": []string{"backup"}})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	first, second := pair(c)
	archive := harness.NewArchive(t)
	receive := func(from, standby *harness.Keeper) {
		c.AwaitSynchronous(waitTimeout)
		harness.CycleWAL(waitTimeout, 1, from, standby)
		end := from.SQL().Query("select pg_current_wal_flush_lsn()")

		// With --endpos, pg_receivewal would exit without confirming the last WAL that it has received.
		receiver := exec.CommandContext(t.Context(), filepath.Join(harness.PGBin(), "pg_receivewal"),
			"--no-loop", "--synchronous", "-S", backupSlot.Slot, "-D", archive.Path("wal"),
			"-d", from.SQL().As(harness.Replication, harness.ReplicationPassword).ConnInfo())
		receiver.Stderr = os.Stderr
		if err := receiver.Start(); err != nil {
			t.Fatal(err)
		}
		from.SQL().AwaitQuery(waitTimeout,
			"select restart_lsn >= '"+end+"' from pg_replication_slots where slot_name = '"+backupSlot.Slot+"'", "true")
		if err := errors.Join(receiver.Process.Signal(os.Interrupt), receiver.Wait()); err != nil {
			t.Fatalf("stop pg_receivewal: %v", err)
		}
		c.AwaitRetained(waitTimeout, backupSlot, from, standby)
	}
	warns := func(flag string) bool {
		stdout, stderr, code := c.RunCtl("", "switchover", flag)
		if code != 0 {
			t.Fatalf("switchover: exit code %d: %s%s", code, stdout, stderr)
		}
		return strings.Contains(stdout+stderr, backupSlot.Slot)
	}

	c.AwaitRetained(waitTimeout, cluster.WALConsumer{Keeper: second.UID}, second)
	receive(first, second)
	ageWAL(c, first, second)
	if warns("--yes") {
		t.Error("the switchover has warned, although its target retains the WAL")
	}
	c.AwaitHealthy(waitTimeout, 2)
	ageWAL(c, second, first)
	receive(second, first)

	c.Patch(`{"pgParameters": {"max_slot_wal_keep_size": "32MB"}}`)
	first.SQL().AwaitQuery(waitTimeout, "show max_slot_wal_keep_size", "32MB")
	ageWAL(c, second, first)
	first.AwaitLog(waitTimeout, 0, "invalidating")
	first.SQL().AwaitQuery(waitTimeout, "select wal_status"+harness.FromRetentionSlot, "reserved")
	harness.Await(t, waitTimeout, "status and the switchover warn", func() (string, bool) {
		problems := c.Problems("status")
		return fmt.Sprint(problems), event.Contains(problems, event.WALGivenUp) && warns("--dry-run")
	})
}

// A standby cluster continues after a switchover of its primary site, and retains WAL for its own former master.
func TestRetainedWALServesAStandbyCluster(t *testing.T) {
	t.Parallel()
	spec := retainingSpec(harness.Spec{"additionalMasterReplicationSlots": []string{"backup"}})
	a := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	first, second := pair(a)
	b := harness.Start(t, harness.Options{Keepers: 2, Spec: retainingSpec(a.StandbyClusterSpec())})
	leader, follower := pair(b)
	useSlot := func(name, senders string) {
		b.Patch(`{"standbyConfig": {"standbySettings": {"primarySlotName": "` + name + `"}}}`)
		const query = "select count(*) from pg_replication_slots where active and slot_name = 'stolon_backup'"
		a.Proxies[0].SQL().AwaitQuery(waitTimeout, query, senders)
	}
	useSlot(backupSlot.Slot, "1")
	a.AwaitRetained(waitTimeout, backupSlot, second)

	useSlot("missing", "0")
	ageWAL(a, first, second)
	a.Ctl("switchover", "--yes")
	a.AwaitHealthy(waitTimeout, 2)
	ageWAL(a, second, first)
	useSlot(backupSlot.Slot, "1")
	harness.CycleWAL(waitTimeout, 1, second, leader, follower)

	b.AwaitHeartbeats(waitTimeout, leader, follower)
	check := wantNoBaseBackup(t, leader)
	leader.KillBoth()
	b.AwaitData(waitTimeout, "the standby leads its site", func(cd *cluster.ClusterData) bool {
		return cd.Master().Spec.KeeperUID == follower.UID
	})
	ageWAL(b, second, follower)
	leader.Start()
	b.AwaitHealthy(2*waitTimeout, 2)
	awaitReleased(second, follower, leader)
	check()
}

// PostgreSQL doesn't start with more slots than max_replication_slots.
func TestRetentionSlotIsDroppedBeforeALowerMaxStandbysApplies(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: retainingSpec(nil)})
	master, _ := pair(c)
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_replication_slots", "2")
	c.Patch(`{"maxStandbys": 1, "maxStandbysPerSender": 1}`)
	master.SQL().AwaitQuery(waitTimeout, "select count(*)"+harness.FromRetentionSlot, "0")
	master.KillPostgres()
	master.SQL().AwaitQuery(waitTimeout, "show max_replication_slots", "1")
}

func TestMajorUpgradeCreatesTheRetentionSlotsAgain(t *testing.T) {
	t.Parallel()
	u := startUpgradable(t, 2, harness.Spec{"maxRetainedWal": 1024, "sleepInterval": "2s"})
	u.AwaitRetained(waitTimeout, cluster.WALConsumer{Keeper: u.master().UID}, u.Keepers...)
	if out := u.run(0, u.args("--writes=asynchronous")); strings.Contains(out, cluster.RetentionSlot) {
		t.Error("the upgrade names the retention slot as lost")
	}
	u.wantServing(u.to)
	awaitReleased(pair(u.Cluster))
}
