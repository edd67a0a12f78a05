//go:build integration

package integration

import (
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const allRows = "select string_agg(n::text, ',' order by n) from rows"

// externalPrimary starts a primary in a separate cluster, with one row.
func externalPrimary(t *testing.T, parameters map[string]string) *harness.Keeper {
	c := harness.Start(t, harness.Options{
		Keepers: 1, Spec: harness.FastSpec(harness.Spec{"pgParameters": harness.Parameters(parameters)}),
	})
	k := c.Keepers[0]
	k.SQL().Query("create table rows (n int)")
	k.SQL().Query("insert into rows values (1)")
	return k
}

// standbyCluster is a cluster that was restored from the primary and follows it
// as config says.
func standbyCluster(
	t *testing.T,
	primary *harness.Keeper,
	keepers int,
	config harness.Spec,
	more harness.Spec,
) *harness.Cluster {
	spec := harness.FastSpec(harness.Spec{
		"initMode":      "pitr",
		"role":          "standby",
		"standbyConfig": config,
		"pitrConfig": harness.Spec{
			"dataRestoreCommand": fmt.Sprintf("PGPASSWORD=%s %s -D %%d -c fast -h 127.0.0.1 -p %s -U %s",
				harness.ReplicationPassword, filepath.Join(harness.PGBin(), "pg_basebackup"), primary.Port, harness.Replication),
		},
	})
	maps.Copy(spec, more)
	return harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: spec})
}

func streaming(primary *harness.Keeper) harness.Spec {
	return harness.Spec{
		"standbySettings": harness.Spec{
			"primaryConninfo": fmt.Sprintf("host=127.0.0.1 port=%s user=%s password=%s sslmode=disable",
				primary.Port, harness.Replication, harness.ReplicationPassword),
		},
	}
}

// awaitStandbyLeader waits until the keeper's instance follows the external primary and the proxies
// route to it.
func awaitStandbyLeader(c *harness.Cluster, k *harness.Keeper) {
	c.AwaitData(60*time.Second, k.UID+" leads the standby cluster", func(cd *cluster.ClusterData) bool {
		db := cd.DBOf(k.UID)
		return db != nil && cd.Cluster.Status.Master == db.UID && cd.Proxy.Spec.MasterDBUID == db.UID &&
			db.Status.CurrentGeneration == db.Generation
	})
	c.Proxies[0].SQL().AwaitQuery(30*time.Second, "show port", k.Port)
}

// promoted promotes the standby cluster and waits until its master takes writes.
func promoted(t *testing.T, c *harness.Cluster) {
	t.Helper()
	// Without a standby the first write waits for one.
	c.AwaitHealthy(60*time.Second, len(c.Keepers))
	master, _ := c.Roles()
	c.Ctl("promote", "-y")
	master.SQL().AwaitQuery(30*time.Second, "select pg_is_in_recovery()", "false")
	master.SQL().Query("insert into rows values (100)")
	c.AwaitRoute(30*time.Second, master)
}

// STBY-1, STBY-2: rows reach a standby cluster and its cascade; promoted, it is a
// cluster like any other, with the synchronous replication that its spec asks for.
func TestStandbyClusterFollowsAndIsPromoted(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 2, streaming(primary), harness.Spec{"synchronousReplication": true})
	master, standbys := c.Roles()
	primary.SQL().Query("insert into rows values (2)")
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(30*time.Second, allRows, "1,2")
	}
	if n := primary.SQL().Query("select count(*) from pg_stat_replication"); n != "1" {
		t.Errorf("%s standbys stream from the primary outside, want the master alone", n)
	}
	promoted(t, c)
	c.AwaitSynchronous(30 * time.Second)
	standbys[0].SQL().AwaitQuery(30*time.Second, allRows, "1,2,100")
	if master.Logged(0, "Restarting postgres") {
		t.Error("the master was restarted")
	}
	// An ordinary failover afterwards loses nothing.
	master.Stop()
	c.AwaitMaster(60*time.Second, standbys[0])
	standbys[0].SQL().AwaitQuery(30*time.Second, allRows, "1,2,100")
}

// A standby cluster can follow the primary through its archive alone (STBY-3).
func TestStandbyClusterFollowsArchive(t *testing.T) {
	t.Parallel()
	archive := t.TempDir()
	if err := os.Chmod(archive, 0o755); err != nil {
		t.Fatal(err)
	}
	primary := externalPrimary(t, map[string]string{"archive_mode": "on", "archive_command": "cp %p " + archive + "/%f"})
	hang := filepath.Join(archive, "hang")
	restore := "while test -e " + hang + "; do sleep 0.2; done; cp " + archive + "/%f %p"
	c := standbyCluster(
		t,
		primary,
		1,
		harness.Spec{"archiveRecoverySettings": harness.Spec{"restoreCommand": restore}},
		harness.Spec{"mergePgParameters": false},
	)
	if err := os.WriteFile(hang, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	awaitProblem(t, c, "has received no WAL from its primary", "restore_command hangs")
	if err := os.Remove(hang); err != nil {
		t.Fatal(err)
	}

	primary.SQL().Query("insert into rows values (2)")
	primary.SQL().Query("select pg_switch_wal()")
	c.Keepers[0].SQL().AwaitQuery(60*time.Second, allRows, "1,2")
	if n := primary.SQL().Query("select count(*) from pg_stat_replication"); n != "0" {
		t.Errorf("%s standbys stream", n)
	}
	promoted(t, c)
}

// protocol.md K33. The archive is still used for a timeline that the primary can't deliver, and a foreign history
// file of the next one has no effect.
func TestStandbyClusterStreamsDespiteAHangingArchive(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	source := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()}),
	})})
	primary, successor := pair(source)
	primary.SQL().Query("create table rows as select 1 as n")
	config := streaming(primary)
	config["archiveRecoverySettings"] = harness.Spec{
		"restoreCommand": hangOnRequest(a) + "; " + a.RestoreCommand(),
	}
	c := standbyCluster(t, primary, 1, config, nil)
	k := c.Keepers[0]
	k.SQL().AwaitQuery(waitTimeout, "select status from pg_stat_wal_receiver", "streaming")

	must(t, os.WriteFile(a.Path("hang"), nil, 0o600))
	k.SignalServer("walreceiver", unix.SIGTERM)
	primary.SQL().Query("insert into rows values (2)")
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
	k.Restart()
	k.SQL().AwaitQuery(waitTimeout, "select status from pg_stat_wal_receiver", "streaming")

	must(t, os.Remove(a.Path("hang")))
	must(t, os.WriteFile(a.Path("wal/00000003.history"), []byte("garbage\n"), 0o600))
	source.AwaitCaughtUp(waitTimeout, primary, successor)
	primary.Stop()
	source.AwaitMaster(waitTimeout, successor)
	successor.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	successor.SQL().Query("insert into rows values (3)")
	successor.SQL().Query("select pg_switch_wal()")
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2,3")
}

// protocol.md K26. The master's WAL sender has the incomplete segment open when that is replaced.
func TestRestoredSegmentReachesCascadingStandby(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	source := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()}),
	})})
	primary, config := source.Keepers[0], source.StandbyConfig()
	config["archiveRecoverySettings"] = harness.Spec{
		"restoreCommand": "echo %f >>" + a.Path("requests") + "; " + a.RestoreCommand(),
	}
	master, standby := pair(standbyCluster(t, primary, 2, config, nil))
	primary.SQL().Query("create table rows as select 1 as n")
	standby.SQL().AwaitQuery(waitTimeout, allRows, "1")
	senders := master.SQL().Query(walSenders)

	source.Proxies[0].Stop()
	primary.SQL().Query("insert into rows values (2)")
	segment := primary.SQL().Query(currentSegment)
	// This record ends in a segment that is not archived.
	primary.SQL().Query("select pg_logical_emit_message(true, 'test', repeat('x', 16 << 20))")
	master.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
	standby.SQL().AwaitQuery(waitTimeout, allRows, "1,2")

	if after := master.SQL().Query(walSenders); after != senders {
		t.Errorf("the WAL senders are %q after the restore, want %q", after, senders)
	}

	must(t, os.WriteFile(a.Path("requests"), nil, 0o600))
	next := primary.SQL().Query(currentSegment)
	harness.Await(t, waitTimeout, next+" is requested twice", func() (string, bool) {
		requests := string(readBytes(t, a.Path("requests")))
		if strings.Contains(requests, segment) {
			t.Fatalf("the unchanged segment %s is fetched again:\n%s", segment, requests)
		}
		return requests, strings.Count(requests, next) >= 2
	})
}

const walSenders = "select string_agg(pid::text, ',') from pg_stat_replication"

// relayUpTo forwards connections to a port until the server has sent limit bytes, and returns its own port. Afterwards
// it closes each connection without an answer, after the given delay.
func relayUpTo(t *testing.T, port string, limit int64, delay time.Duration) string {
	var broken atomic.Bool
	return startRelay(t, port, func(_ relay, client, server net.Conn) {
		if broken.Load() {
			mono.Sleep(t.Context(), delay)
			return
		}
		go func() { _, _ = io.Copy(server, client) }()
		if _, err := io.CopyN(client, server, limit); err == nil {
			broken.Store(true)
		}
	}).port
}

// protocol.md K26. The stream ends inside a record that has crossed into the next segment. The master's WAL sender has
// that segment open, although the master's replay is still in the previous one. If the other site is gone, each attempt
// to connect lasts longer than wal_retrieve_retry_interval, so PostgreSQL never sleeps between two of them (K33).
func TestRestoredRestOfARecordReachesCascadingStandby(t *testing.T) {
	t.Parallel()
	delays := map[string]time.Duration{"connections fail at once": 0, "after 3 s": 3 * time.Second, "never": time.Hour}
	for name, delay := range delays {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := harness.NewArchive(t)
			primary := externalPrimary(t, map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
			c := standbyCluster(t, primary, 2, harness.Spec{
				"standbySettings": harness.Spec{"primaryConninfo": fmt.Sprintf(
					"host=127.0.0.1 port=%s user=%s password=%s sslmode=disable",
					relayUpTo(t, primary.Port, 20<<20, delay), harness.Replication, harness.ReplicationPassword)},
				"archiveRecoverySettings": harness.Spec{"restoreCommand": a.RestoreCommand()},
			}, nil)
			master, standby := pair(c)
			const streams = "select count(*) from pg_stat_wal_receiver where status = 'streaming'"
			for _, k := range c.Keepers {
				k.SQL().AwaitQuery(waitTimeout, streams, "1")
			}

			primary.SQL().Query("select pg_logical_emit_message(true, 'test', repeat('x', 24 << 20))")
			master.SQL().AwaitQuery(waitTimeout, streams, "0")
			const segments = `select div(pg_last_wal_receive_lsn() - '0/1', 16 << 20) -
				div(pg_last_wal_replay_lsn() - '0/0', 16 << 20)`
			standby.SQL().AwaitQuery(waitTimeout, segments, "1")

			archiveRow(primary, 2)
			master.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
			standby.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
			promoted(t, c)
			standby.SQL().AwaitQuery(waitTimeout, allRows, "1,2,100")
		})
	}
}

// protocol.md K33 and K22. The promotion begins while the keeper's restore_command hangs, and the command is slow
// afterwards. With synchronous replication the configuration is also reloaded before it.
func TestStandbyClusterIsPromotedWithAllOfASlowArchive(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	primary := externalPrimary(t, map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
	config := streaming(primary)
	config["archiveRecoverySettings"] = harness.Spec{"restoreCommand": fmt.Sprintf(
		"%s; test -e %s && test -e %s && sleep 6; %s",
		hangOnRequest(a), a.Path("slow"), a.Path("wal/%f"), a.RestoreCommand())}
	c := standbyCluster(t, primary, 1, config, harness.Spec{"synchronousReplication": true})
	k := c.Keepers[0]
	k.SQL().AwaitQuery(waitTimeout, "select status from pg_stat_wal_receiver", "streaming")

	must(t, os.WriteFile(a.Path("hang"), nil, 0o600))
	must(t, os.WriteFile(a.Path("slow"), nil, 0o600))
	k.SignalServer("startup", unix.SIGSTOP) // it starts no other WAL receiver
	k.SignalServer("walreceiver", unix.SIGTERM)
	k.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_wal_receiver", "0")
	primary.SQL().Query("insert into rows values (2)")
	segment := primary.SQL().Query("select pg_walfile_name(pg_switch_wal())")
	primary.SQL().AwaitQuery(waitTimeout, "select last_archived_wal >= '"+segment+"' from pg_stat_archiver", "true")
	primary.Stop()
	k.SignalServer("startup", unix.SIGCONT)
	awaitHang(t, a)
	k.SQL().AwaitQuery(waitTimeout, allRows, "1")

	must(t, os.Remove(a.Path("hang")))
	c.Ctl("promote", "-y")
	k.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	if got := k.SQL().Query(allRows); got != "1,2" {
		t.Errorf("rows after the promotion = %s, want 1,2", got)
	}
}

// HA-2, HA-5 and HA-15 in a standby cluster: another keeper follows the external primary, clients are
// routed to it, and the old one rejoins as its standby.
func TestStandbyClusterFailover(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(
		t,
		primary,
		2,
		streaming(primary),
		harness.Spec{"synchronousReplication": true, "usePgrewind": true},
	)
	old, standbys := c.Roles()
	next := standbys[0]
	next.SQL().AwaitQuery(30*time.Second, allRows, "1")
	old.SQL().Query("select pg_create_physical_replication_slot('backup', true)")
	old.Stop()
	awaitStandbyLeader(c, next)
	primary.SQL().Query("insert into rows values (2)")
	next.SQL().AwaitQuery(30*time.Second, allRows, "1,2")
	old.Start()
	c.AwaitHealthy(90*time.Second, 2)
	primary.SQL().Query("insert into rows values (3)")
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(30*time.Second, allRows, "1,2,3")
	}
	old.SQL().AwaitQuery(30*time.Second, userSlots, "")
	next.SQL().Query("select pg_create_physical_replication_slot('backup', true)")
	c.Ctl("failkeeper", next.UID)
	awaitStandbyLeader(c, old)
	next.SQL().AwaitQuery(30*time.Second, userSlots, "")
	primary.SQL().Query("insert into rows values (4)")
	old.SQL().AwaitQuery(30*time.Second, allRows, "1,2,3,4")
	promoted(t, c)
}

// INIT-3 with role standby: existing data keeps following the external primary.
func TestStandbyClusterFromExistingData(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 1, streaming(primary), nil)
	k, old := c.Keepers[0], c.Data().Cluster.UID
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "existing", "role": "standby",
		"existingConfig": harness.Spec{"keeperUID": k.UID}, "standbyConfig": streaming(primary)})))
	awaitNormal(c, old)
	if role := c.Data().Master().Spec.Role; role != cluster.RoleStandby {
		t.Errorf("role %s", role)
	}
	primary.SQL().Query("insert into rows values (2)")
	k.SQL().AwaitQuery(30*time.Second, allRows, "1,2")
}

// HA-3 in a standby cluster: it has no synchronous standbys to wait for, so the
// old master is elected again.
func TestStandbyClusterReelectsOldMaster(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 2, streaming(primary), harness.Spec{"synchronousReplication": true})
	old, standbys := c.Roles()
	next := standbys[0]
	next.SQL().AwaitQuery(30*time.Second, allRows, "1")
	old.KillBoth()
	uid := c.DB(next).UID
	c.AwaitData(60*time.Second, "the standby is elected", func(cd *cluster.ClusterData) bool {
		return cd.Cluster.Status.Master == uid
	})
	next.KillBoth()
	old.Start()
	awaitStandbyLeader(c, old)
	primary.SQL().Query("insert into rows values (2)")
	old.SQL().AwaitQuery(30*time.Second, allRows, "1,2")
}

// HA-4 in a standby cluster: a standby that lags too much is not elected.
func TestStandbyClusterSkipsLaggingStandby(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 2, streaming(primary), nil)
	master, standbys := c.Roles()
	next := standbys[0]
	next.SQL().AwaitQuery(30*time.Second, allRows, "1")
	next.Stop()
	primary.SQL().Query("insert into rows select 2 from generate_series(1, 2000)")
	master.SQL().AwaitQuery(30*time.Second, "select count(*) from rows", "2001")
	far, err := wal.ParseLSN(primary.SQL().Query("select pg_current_wal_lsn()::text"))
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitData(30*time.Second, "the master's position is recorded", func(cd *cluster.ClusterData) bool {
		return wal.LSN(cd.Master().Status.XLogPos) >= far
	})
	master.KillBoth()
	next.Start()
	c.AwaitData(30*time.Second, "nobody is eligible", func(cd *cluster.ClusterData) bool {
		return c.Leader().Logged(0, "no eligible masters")
	})
	harness.Consistently(t, 10*time.Second, "the lagging standby is not elected", func() (string, bool) {
		uid := c.Data().Cluster.Status.Master
		return uid, uid == c.DB(master).UID
	})
}

// HA-6 in a standby cluster: a frozen master is replaced, and becomes a standby when it resumes.
func TestStandbyClusterReplacesFrozenMaster(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 2, streaming(primary), nil)
	old, standbys := c.Roles()
	next := standbys[0]
	next.SQL().AwaitQuery(30*time.Second, allRows, "1")
	old.Freeze()
	awaitStandbyLeader(c, next)
	primary.SQL().Query("insert into rows values (2)")
	next.SQL().AwaitQuery(30*time.Second, allRows, "1,2")
	old.Resume()
	c.AwaitHealthy(90*time.Second, 2)
	awaitStandbyLeader(c, next)
	old.SQL().AwaitQuery(60*time.Second, allRows, "1,2")
}

// HA-8 in a standby cluster: the standbys follow the master to another port.
func TestStandbyClusterFollowsChangedAddress(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 2, streaming(primary), harness.Spec{"failInterval": "20s"})
	master, standbys := c.Roles()
	standbys[0].SQL().AwaitQuery(30*time.Second, allRows, "1")
	master.Stop()
	master.Port = strconv.Itoa(servers.Port(t))
	master.Start()
	c.AwaitData(60*time.Second, "the new port is recorded", func(cd *cluster.ClusterData) bool {
		return cd.Master().Spec.KeeperUID == master.UID && cd.Master().Status.Port == master.Port
	})
	primary.SQL().Query("insert into rows values (2)")
	standbys[0].SQL().AwaitQuery(60*time.Second, allRows, "1,2")
	awaitStandbyLeader(c, master)
}

// replaysArchive is logged when the promotion of a standby cluster has begun.
const replaysArchive = "replaying the rest of the archive"

// protocol.md K22. The primary's cluster has changed its master in the part of the archive that is not replayed.
func TestStandbyClusterIsPromotedOnTheLastTimelineOfItsArchive(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	source := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()}),
	})})
	primary, successor := pair(source)
	primary.SQL().Query("create table rows as select 1 as n")
	// Each call takes longer than wal_retrieve_retry_interval, so that recovery never waits to retry.
	restore := fmt.Sprintf("while test -e %s; do sleep 0.2; done; sleep 0.2; %s", a.Path("hang"), a.RestoreCommand())
	c := standbyCluster(t, primary, 1, harness.Spec{"archiveRecoverySettings": harness.Spec{"restoreCommand": restore}},
		harness.Spec{"pgParameters": harness.Parameters(map[string]string{"wal_retrieve_retry_interval": "100ms"})})
	k := c.Keepers[0]

	must(t, os.WriteFile(a.Path("hang"), nil, 0o600))
	awaitProblem(t, c, "restore_command hangs")
	source.Ctl("switchover", "--yes")
	source.AwaitMaster(waitTimeout, successor)
	successor.SQL().Query(insert(2))
	segment := successor.SQL().Query("select pg_walfile_name(pg_switch_wal())")
	successor.SQL().AwaitQuery(waitTimeout, "select last_archived_wal >= '"+segment+"' from pg_stat_archiver", "true")

	c.Ctl("promote", "-y")
	k.AwaitLog(waitTimeout, 0, replaysArchive)
	c.AwaitHeartbeats(waitTimeout, k) // a premature request for the promotion would have been made by now
	must(t, os.Remove(a.Path("hang")))
	c.AwaitMaster(waitTimeout, k)
	if got := k.SQL().Query(allRows); got != "1,2" {
		t.Errorf("rows after the promotion = %s, want 1,2", got)
	}
}

// protocol.md K22. The promotion is interrupted while the archive is several segments ahead.
func TestInterruptedPromotionOfStandbyClusterReplaysArchive(t *testing.T) {
	t.Parallel()
	// Each interruption returns the keeper that completes the promotion.
	for name, tt := range map[string]struct {
		keepers   int
		interrupt func(c *harness.Cluster, master *harness.Keeper) *harness.Keeper
	}{
		"the keeper is killed": {1, func(_ *harness.Cluster, master *harness.Keeper) *harness.Keeper {
			master.Kill()
			mark := master.Mark()
			master.Start()
			master.AwaitLog(waitTimeout, mark, replaysArchive)
			return master
		}},
		"the machine restarts": {1, func(_ *harness.Cluster, master *harness.Keeper) *harness.Keeper {
			master.Kill()
			master.StopPostgres()
			master.Start()
			return master
		}},
		"the machine is lost": {2, func(c *harness.Cluster, master *harness.Keeper) *harness.Keeper {
			_, successor := pair(c)
			master.Kill()
			master.StopPostgres()
			return successor
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := harness.NewArchive(t)
			primary := externalPrimary(t, map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
			restore := fmt.Sprintf("while test -e %s; do sleep 0.2; done; %s", a.Path("hang"), a.RestoreCommand())
			c := standbyCluster(t, primary, tt.keepers,
				harness.Spec{"archiveRecoverySettings": harness.Spec{"restoreCommand": restore}},
				harness.Spec{"maxStandbyLag": 1 << 30})
			master, _ := c.Roles()

			must(t, os.WriteFile(a.Path("hang"), nil, 0o600))
			var segment string
			for n := 2; n <= 4; n++ {
				primary.SQL().Query(insert(n))
				segment = primary.SQL().Query("select pg_walfile_name(pg_switch_wal())")
			}
			primary.SQL().AwaitQuery(waitTimeout, "select last_archived_wal >= '"+segment+"' from pg_stat_archiver", "true")
			awaitProblem(t, c, "restore_command hangs")

			c.Ctl("promote", "-y")
			master.AwaitLog(waitTimeout, 0, replaysArchive)
			if got := master.SQL().Query("select pg_is_in_recovery(), max(n) < 4 from rows"); got != "true|true" {
				t.Fatalf("in recovery, and behind the archive = %s, want both", got)
			}
			k := tt.interrupt(c, master)
			must(t, os.Remove(a.Path("hang")))

			c.AwaitMaster(2*waitTimeout, k)
			if got := k.SQL().Query(allRows); got != "1,2,3,4" {
				t.Errorf("rows after the promotion = %s, want 1,2,3,4", got)
			}
		})
	}
}

// archiveRow inserts a row, and waits until its segment, which it returns, is archived.
func archiveRow(k *harness.Keeper, n int) (segment string) {
	k.SQL().Query(insert(n))
	segment = k.SQL().Query("select pg_walfile_name(pg_switch_wal())")
	k.SQL().AwaitQuery(waitTimeout, "select last_archived_wal >= '"+segment+"' from pg_stat_archiver", "true")
	return segment
}

func wantPromotedWith(t *testing.T, c *harness.Cluster, k *harness.Keeper, rows string) {
	t.Helper()
	c.AwaitMaster(waitTimeout, k)
	k.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	if got := k.SQL().Query(allRows); got != rows {
		t.Errorf("rows after the promotion = %s, want %s", got, rows)
	}
}

// protocol.md K22. During the promotion the standby follows the archive's next timeline, and the master is lost.
func TestStandbyClusterSuccessorKeepsTheArchiveOnItsNextTimeline(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	source := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()}),
	})})
	primary, next := pair(source)
	primary.SQL().Query("create table rows as select 1 as n")
	restore := fmt.Sprintf("while test -e %s -o -e %s; do sleep 0.2; done; %s",
		a.Path("hang"), a.Path("hang-%f"), a.RestoreCommand())
	c := standbyCluster(t, primary, 2, harness.Spec{"archiveRecoverySettings": harness.Spec{"restoreCommand": restore}},
		harness.Spec{"maxStandbyLag": 1 << 30, "convergenceTimeout": "10m"})
	master, successor := pair(c)

	must(t, os.WriteFile(a.Path("hang"), nil, 0o600))
	awaitProblem(t, c, "restore_command hangs")
	source.Ctl("switchover", "--yes")
	source.AwaitMaster(waitTimeout, next)
	archiveRow(next, 2)
	archiveRow(next, 3)
	hangAtLast := a.Path("hang-" + archiveRow(next, 4))
	must(t, os.WriteFile(hangAtLast, nil, 0o600))

	c.Ctl("promote", "-y")
	master.AwaitLog(waitTimeout, 0, replaysArchive)
	must(t, os.Remove(a.Path("hang")))
	successor.SQL().AwaitQuery(waitTimeout, "select max(n) >= 2 from rows", "true")
	master.Kill()
	master.StopPostgres()
	must(t, os.Remove(hangAtLast))
	wantPromotedWith(t, c, successor, "1,2,3,4")
}

// protocol.md K33 and K22. The master has streamed row 2, and is down when the cluster is promoted.
func TestStandbyClusterIsPromotedWithAFaultyArchive(t *testing.T) {
	t.Parallel()
	type situation struct {
		primary  *harness.Keeper
		segment  string // the primary's current one
		outdated []byte // its content before row 2
	}
	// Each case returns a file for the archive.
	for name, tt := range map[string]struct {
		rows string
		file func(t *testing.T, s situation) (name string, content []byte)
	}{
		"outdated segment": {"1,2", func(_ *testing.T, s situation) (string, []byte) { return s.segment, s.outdated }},
		"partial segment": {"1,2,3", func(t *testing.T, s situation) (string, []byte) {
			s.primary.SQL().Query(insert(3))
			return s.segment, readBytes(t, s.primary.PGDir(), "pg_wal", s.segment)
		}},
		"foreign history": {"1,2,3", func(_ *testing.T, s situation) (string, []byte) {
			archiveRow(s.primary, 3)
			return "00000002.history", []byte(foreignHistory)
		}},
		"timeline without WAL": {"1,2,3", func(t *testing.T, s situation) (string, []byte) {
			archiveRow(s.primary, 3)
			fork := queryLSN(t, s.primary, "pg_current_wal_lsn()") - 1<<20
			return "00000002.history", []byte("1\t" + fork.String() + "\tno recovery target specified\n")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := harness.NewArchive(t)
			primary := externalPrimary(t, map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
			config := streaming(primary)
			config["archiveRecoverySettings"] = harness.Spec{"restoreCommand": a.RestoreCommand()}
			c := standbyCluster(t, primary, 1, config, nil)
			k := c.Keepers[0]

			primary.SQL().Query("create table other ()")
			s := situation{primary: primary, segment: primary.SQL().Query(currentSegment)}
			s.outdated = readBytes(t, primary.PGDir(), "pg_wal", s.segment)
			primary.SQL().Query(insert(2))
			k.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
			k.Kill()
			k.StopPostgres()

			file, content := tt.file(t, s)
			must(t, os.WriteFile(a.Path("wal/"+file), content, 0o600))
			c.Ctl("promote", "-y")
			c.AwaitData(waitTimeout, "the master is to be promoted", func(cd *cluster.ClusterData) bool {
				return cd.Master().Spec.Role == cluster.RoleMaster
			})
			k.Start()
			wantPromotedWith(t, c, k, tt.rows)
		})
	}
}
