//go:build integration

package integration

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
)

// bulkCluster is a cluster of three keepers whose master dies while it writes a large record. The spare can't be
// master.
type bulkCluster struct {
	*harness.Cluster
	old, elected, spare *harness.Keeper
}

func startBulkCluster(t *testing.T, synchronous bool) bulkCluster {
	t.Helper()
	c := bulkCluster{Cluster: harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1,
		Spec: harness.FastSpec(harness.Spec{
			"synchronousReplication": synchronous, "maxStandbyLag": 1 << 30,
		}),
		Keeper: func(k *harness.Keeper) {
			if k.UID == "keeper2" {
				k.Flags = []string{"--can-be-master=false"}
			}
		},
	})}
	var standbys []*harness.Keeper
	c.old, standbys = c.Roles()
	c.elected, c.spare = standbys[0], standbys[1]
	if c.elected.UID == "keeper2" {
		c.elected, c.spare = c.spare, c.elected
	}
	if synchronous {
		want := []string{c.DB(c.elected).UID}
		c.AwaitData(waitTimeout, "only the electable standby is synchronous", func(cd *cluster.ClusterData) bool {
			db := cd.Master()
			return cluster.SameSet(db.Spec.SynchronousStandbys, want) && cluster.SameSet(db.Status.SynchronousStandbys, want)
		})
	}
	c.old.SQL().Query("create table rows (n int)")
	c.old.SQL().Query(insert(1))
	c.AwaitCaughtUp(waitTimeout, c.old, standbys...)
	c.old.AwaitProbed(waitTimeout, 2)
	return c
}

func queryLSN(t *testing.T, k *harness.Keeper, expression string) wal.LSN {
	t.Helper()
	position, err := wal.ParseLSN(k.SQL().Query("select " + expression))
	must(t, err)
	return position
}

// writeMessage writes a record of about that many bytes, which the WAL writer flushes later.
func writeMessage(k *harness.Keeper, bytes wal.LSN) {
	k.SQL().Query(fmt.Sprintf("select pg_logical_emit_message(false, 'test', repeat('x', %d))", bytes))
}

// flushIntoRecord makes a primary flush about length bytes of a larger record, so that its flushed WAL ends at a
// segment boundary. It returns that boundary. The caller must kill the instance.
func flushIntoRecord(t *testing.T, k *harness.Keeper, length wal.LSN) (boundary wal.LSN) {
	t.Helper()
	t.Cleanup(func() { k.KillAllOfPostgres() })
	for {
		start := queryLSN(t, k, "pg_current_wal_insert_lsn()")
		boundary = (start + length + walSegmentSize - 1) / walSegmentSize * walSegmentSize
		excess := boundary - start - length
		if excess < 1000 {
			break
		}
		writeMessage(k, excess*99/100-100) // the rest is taken by headers
	}
	k.SQL().Query("select pg_logical_emit_message(true, 'test', '')")

	if flushed := k.FlushIntoRecord(waitTimeout, length+2<<20); flushed != boundary { // more than wal_buffers
		t.Fatalf("the WAL is flushed up to %s, want %s", flushed, boundary)
	}
	return boundary
}

// awaitIncompleteRecord waits until the standby has received the WAL up to the boundary, inside a record.
func awaitIncompleteRecord(k *harness.Keeper, boundary wal.LSN) {
	k.SQL().AwaitQuery(waitTimeout, fmt.Sprintf(
		"select pg_last_wal_receive_lsn() = '%s' and pg_last_wal_replay_lsn() < '%[1]s'", boundary), "true")
}

// killAtBoundary kills a keeper and its primary on timeline 1. As in a power failure, the unflushed segment that begins
// at the boundary is lost.
func killAtBoundary(t *testing.T, k *harness.Keeper, boundary wal.LSN) {
	t.Helper()
	k.Kill()
	k.KillAllOfPostgres()
	err := os.Remove(filepath.Join(k.PGDir(), "pg_wal", wal.SegmentName(1, boundary, walSegmentSize)))
	if !errors.Is(err, fs.ErrNotExist) {
		must(t, err)
	}
}

// wantFollowing checks that the standby gets the rows, and has neither been copied nor crashed since the mark.
func wantFollowing(t *testing.T, k *harness.Keeper, mark int, rows string) {
	t.Helper()
	k.SQL().AwaitQuery(waitTimeout, "select string_agg(n::text, ',' order by n) from rows", rows)
	for _, text := range []string{"PANIC", "pg_basebackup", "has lost WAL"} {
		if k.Logged(mark, text) {
			t.Errorf("%s has logged %q", k.UID, text)
		}
	}
}

// protocol.md K25.
func TestStandbysFollowWhereverTheWALEnds(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		synchronous bool
		// length is how much of the incomplete record is flushed. The new master soon writes past a short one.
		length wal.LSN
		// behind is true if the spare has little of the record, and could get the rest from the elected standby.
		behind bool
	}{
		"synchronous": {synchronous: true, length: 1 << 20},
		"asynchronous, and the new master passes the boundary": {length: 300},
		"synchronous, a record of several segments, and a spare that is behind": {
			synchronous: true, length: walSegmentSize + 1<<20, behind: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startBulkCluster(t, tt.synchronous)
			oldMark, spareMark, spareDB := c.old.Mark(), c.spare.Mark(), c.DB(c.spare).UID
			if tt.behind {
				c.spare.SignalServer("walreceiver", unix.SIGSTOP)
			}
			boundary := flushIntoRecord(t, c.old, tt.length)
			awaitIncompleteRecord(c.elected, boundary)
			if !tt.behind {
				awaitIncompleteRecord(c.spare, boundary)
			}
			killAtBoundary(t, c.old, boundary)
			c.spare.SignalServer("walreceiver", unix.SIGCONT)

			c.AwaitMaster(waitTimeout, c.elected)
			if !tt.synchronous {
				writeMessage(c.elected, walPageSize)
			}
			c.AwaitRoute(waitTimeout, c.elected)
			if _, err := c.Proxies[0].SQL().Try(waitTimeout, insert(2)); err != nil {
				t.Fatalf("no commit while the former master is down: %v", err)
			}
			wantFollowing(t, c.spare, spareMark, "1,2")
			if db := c.DB(c.spare).UID; db != spareDB {
				t.Errorf("the spare has db %s, want its db %s", db, spareDB)
			}

			c.old.Start()
			wantFollowing(t, c.old, oldMark, "1,2")
		})
	}
}

// protocol.md K25. The padding of a WAL switch precedes the incomplete record, so the fork is at a segment boundary.
func TestStandbysFollowIfTheIncompleteRecordFollowsASwitch(t *testing.T) {
	t.Parallel()
	c := startBulkCluster(t, true)
	oldMark, spareMark := c.old.Mark(), c.spare.Mark()
	t.Cleanup(func() { c.old.KillAllOfPostgres() })

	c.old.FlushIntoRecord(waitTimeout, 0) // stops the background writer, whose record could follow the switch
	fork := (queryLSN(t, c.old, "pg_switch_wal()") + walSegmentSize - 1) / walSegmentSize * walSegmentSize
	boundary := c.old.FlushIntoRecord(waitTimeout, walSegmentSize+2<<20)
	awaitIncompleteRecord(c.elected, boundary)
	awaitIncompleteRecord(c.spare, boundary)
	if replayed := queryLSN(t, c.elected, "pg_last_wal_replay_lsn()"); replayed != fork {
		t.Fatalf("the last complete record ends at %s, want the switch to %s", replayed, fork)
	}
	killAtBoundary(t, c.old, boundary)

	c.AwaitRoute(waitTimeout, c.elected)
	if _, err := c.Proxies[0].SQL().Try(waitTimeout, insert(2)); err != nil {
		t.Fatalf("no commit while the former master is down: %v", err)
	}
	wantFollowing(t, c.spare, spareMark, "1,2")

	c.old.Start()
	wantFollowing(t, c.old, oldMark, "1,2")
}

// protocol.md K25. Releases of PostgreSQL before February 2025, such as Debian's 13.16, also wait for the next page.
func TestStandbyFollowsIfTheWALEndsWithAPage(t *testing.T) {
	t.Parallel()
	c := startBulkCluster(t, true)
	mark := c.spare.Mark()
	c.old.SignalServer("background writer", unix.SIGSTOP) // its next record would flush the last page
	t.Cleanup(func() { c.old.KillAllOfPostgres() })

	// Until the transaction ends, the WAL writer flushes only complete pages.
	c.old.SQL().Hold("begin; select pg_logical_emit_message(false, 'test', repeat('x', 1000000))")
	end := queryLSN(t, c.old, "pg_current_wal_insert_lsn()")
	awaitIncompleteRecord(c.elected, end-end%walPageSize)
	awaitIncompleteRecord(c.spare, end-end%walPageSize)
	c.old.Kill()
	c.old.KillAllOfPostgres()

	c.AwaitRoute(waitTimeout, c.elected)
	if _, err := c.Proxies[0].SQL().Try(waitTimeout, insert(2)); err != nil {
		t.Fatalf("no commit while the former master is down: %v", err)
	}
	wantFollowing(t, c.spare, mark, "1,2")
}

// protocol.md K17, K25. A spare that awaits the fork must leave the former master, although its replay is paused.
func TestStandbyThatAwaitsTheForkLeavesTheFormerMaster(t *testing.T) {
	t.Parallel()
	c := startBulkCluster(t, true)
	c.old.SignalServer("background writer", unix.SIGSTOP) // its next record would follow the boundary
	t.Cleanup(func() { c.old.KillAllOfPostgres() })
	c.spare.SQL().Query("select pg_wal_replay_pause()")
	c.old.SQL().Query(insert(2))
	c.old.SQL().Query("select pg_switch_wal()")
	awaitIncompleteRecord(c.spare, queryLSN(t, c.old, "pg_current_wal_flush_lsn()"))

	electedMark, spareMark := c.elected.Mark(), c.spare.Mark()
	c.old.Kill() // PostgreSQL keeps running, as if its machine had lost the store
	c.Ctl("failkeeper", c.old.UID)
	c.elected.AwaitLog(waitTimeout, electedMark, "received promote request")
	c.old.SQL().Query("set synchronous_commit = local; " + insert(9))
	c.AwaitRoute(waitTimeout, c.elected)
	if _, err := c.Proxies[0].SQL().Try(waitTimeout, insert(3)); err != nil {
		t.Fatal(err)
	}
	c.spare.SQL().Query("select pg_wal_replay_resume()")
	wantFollowing(t, c.spare, spareMark, "1,2,3")
}

// protocol.md K25. The master of a standby cluster learns of the fork only from its upstream's history file.
func TestStandbyClusterFollowsWhereverTheWALEnds(t *testing.T) {
	t.Parallel()
	c := startBulkCluster(t, true)
	site := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(c.StandbyClusterSpec())})

	boundary := flushIntoRecord(t, c.old, 1<<20)
	for _, k := range append([]*harness.Keeper{c.elected}, site.Keepers...) {
		awaitIncompleteRecord(k, boundary)
	}
	marks := []int{site.Keepers[0].Mark(), site.Keepers[1].Mark()}
	killAtBoundary(t, c.old, boundary)
	c.AwaitRoute(waitTimeout, c.elected)
	c.Proxies[0].SQL().Query(insert(2))
	for i, k := range site.Keepers {
		wantFollowing(t, k, marks[i], "1,2")
	}
}

// protocol.md K25. The archive has the segment with the incomplete record, but no file of the new timeline yet.
func TestIncompleteRecordFromTheArchiveIsRemovedAgain(t *testing.T) {
	t.Parallel()
	c := startBulkCluster(t, true)
	archive, spec, config := harness.NewArchive(t), c.StandbyClusterSpec(), c.StandbyConfig()
	config["archiveRecoverySettings"] = harness.Spec{"restoreCommand": archive.RestoreCommand()}
	spec["standbyConfig"] = config
	k := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(spec)}).Keepers[0]

	boundary := flushIntoRecord(t, c.old, 1<<20)
	awaitIncompleteRecord(c.elected, boundary)
	awaitIncompleteRecord(k, boundary)
	name := wal.SegmentName(1, boundary-1, walSegmentSize)
	content, err := os.ReadFile(filepath.Join(c.old.PGDir(), "pg_wal", name))
	must(t, err)
	must(t, os.WriteFile(archive.Path("wal/"+name), content, 0o600))

	// The link between the sites fails during the standby's restart, so its keeper turns to the archive.
	mark := k.Mark()
	killAtBoundary(t, c.old, boundary)
	harness.AwaitEvery(t, time.Millisecond, waitTimeout, "the restart", func() (string, bool) {
		return "", k.Logged(mark, "its WAL ends inside a record")
	})
	c.Proxies[0].Kill()
	mark = k.Mark()
	k.AwaitLog(waitTimeout, mark, "restored log file \""+name)
	c.Proxies[0].Start()

	c.AwaitRoute(waitTimeout, c.elected)
	c.Proxies[0].SQL().Query(insert(2))
	wantFollowing(t, k, mark, "1,2")
}

// protocol.md K5. In a pause no keeper restarts PostgreSQL, so the spare keeps its incomplete record. It then asks the
// new master for the WAL after the boundary, and confirms that without having the WAL between the fork and there.
func TestStandbyThatSkipsTheForkConfirmsNothing(t *testing.T) {
	t.Parallel()
	c := startBulkCluster(t, true)
	boundary := flushIntoRecord(t, c.old, 1<<20)
	awaitIncompleteRecord(c.elected, boundary)
	awaitIncompleteRecord(c.spare, boundary)

	electedDB := c.DB(c.elected).UID
	c.elected.SignalServer("startup", unix.SIGSTOP) // the promotion must follow the pause
	killAtBoundary(t, c.old, boundary)
	c.AwaitData(waitTimeout, "the election", func(cd *cluster.ClusterData) bool {
		return cd.Cluster.Status.Master == electedDB
	})
	c.StartCtl("pause", "--yes") // it waits for all keepers, also for the dead one
	harness.Await(t, waitTimeout, "the cluster is paused", func() (string, bool) {
		status, _, _ := c.RunCtl("", "status")
		return status, strings.Contains(status, "paused")
	})
	c.elected.SignalServer("startup", unix.SIGCONT)
	c.AwaitMaster(waitTimeout, c.elected)

	// Its keeper doesn't connect such a standby, but one of 0.17 would.
	upstream := c.elected.SQL().As(harness.Replication, harness.ReplicationPassword).ConnInfo() +
		" application_name=" + conf.ApplicationName(c.DB(c.spare).UID)
	mark := c.spare.Mark()
	setUpstream(t, c.spare, upstream)
	c.spare.AwaitLog(waitTimeout, mark, "is ahead of the") // flush position

	committed := make(chan error, 1)
	go func() {
		_, err := c.elected.SQL().Try(2*waitTimeout, insert(2))
		committed <- err
	}()
	c.elected.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_activity where wait_event = 'SyncRep'", "1")
	commitWaits := func() (string, bool) {
		names, timeline := c.elected.SQL().Query("show synchronous_standby_names"), c.DB(c.spare).Status.TimelineID
		return fmt.Sprintf("the list is %q, the spare is recorded on timeline %d, and %d commits have ended",
			names, timeline, len(committed)), names == conf.FakeStandby && timeline == 1 && len(committed) == 0
	}
	harness.Consistently(t, 2*time.Second, "the commit waits while the spare requests WAL", commitWaits)

	// In PostgreSQL 17.12, a WAL receiver that waits for its upstream to catch up may ignore a request to shut down. It
	// does exit when its connection ends.
	setUpstream(t, c.spare, "")
	harness.Await(t, waitTimeout, "the spare has no WAL receiver", func() (string, bool) {
		c.elected.SignalServer("walsender", unix.SIGTERM)
		return "", len(c.spare.SignalServer("walreceiver", 0)) == 0
	})

	// The spare's startup process would panic at once. So it is stopped when it has started the WAL receiver, and
	// before the master has answered that.
	c.elected.SQL().Query("select pg_switch_wal()")
	c.elected.SQL().Query("set synchronous_commit = local; create table past_the_boundary ()")
	must(t, unix.Kill(c.elected.Postmaster(), unix.SIGSTOP))
	setUpstream(t, c.spare, upstream)
	harness.Await(t, waitTimeout, "the spare has a WAL receiver", func() (string, bool) {
		return "", len(c.spare.SignalServer("walreceiver", 0)) == 1
	})
	c.spare.SignalServer("startup", unix.SIGSTOP)
	must(t, unix.Kill(c.elected.Postmaster(), unix.SIGCONT))
	c.spare.SQL().AwaitQuery(waitTimeout, fmt.Sprintf("select pg_last_wal_receive_lsn() > '%s'", boundary), "true")
	harness.Consistently(t, 3*time.Second, "the commit waits while the spare streams later WAL", commitWaits)
	c.elected.SQL().AwaitQuery(waitTimeout,
		fmt.Sprintf("select flush_lsn > '%s' from pg_stat_replication", boundary), "true")

	c.spare.SignalServer("startup", unix.SIGCONT)
	c.Ctl("resume", "--yes")
	must(t, <-committed)
	c.spare.SQL().AwaitQuery(waitTimeout, "select count(*) from rows where n = 2", "1")
}

// setUpstream changes a standby's primary_conninfo without its keeper.
func setUpstream(t *testing.T, k *harness.Keeper, conninfo string) {
	t.Helper()
	settings, err := os.OpenFile(filepath.Join(k.PGDir(), "postgresql.conf"), os.O_APPEND|os.O_WRONLY, 0)
	must(t, err)
	_, err = fmt.Fprintf(settings, "primary_conninfo = '%s'\n", strings.ReplaceAll(conninfo, "'", "''"))
	must(t, errors.Join(err, settings.Close()))
	k.SQL().Query("select pg_reload_conf()")
	k.SQL().AwaitQuery(waitTimeout, "show primary_conninfo", conninfo)
}
