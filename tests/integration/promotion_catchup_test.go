//go:build integration

package integration

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/tests/lib/harness"
)

// aheadCluster is a cluster of three keepers in which the standby that will be elected lacks row 2,
// and the other standby, which can't be master, has it.
type aheadCluster struct {
	*harness.Cluster
	old, elected, ahead *harness.Keeper
	aheadDB             string
	stoppedSender       int // the WAL sender of the elected standby
}

// startAheadCluster calls prepare before row 2 is written.
func startAheadCluster(t *testing.T, spec harness.Spec, prepare func(aheadCluster)) aheadCluster {
	t.Helper()
	c := aheadCluster{Cluster: harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(spec),
		Keeper: func(k *harness.Keeper) {
			if k.UID == "keeper2" {
				k.Flags = []string{"--can-be-master=false"}
			}
		},
	})}
	var standbys []*harness.Keeper
	c.old, standbys = c.Roles()
	slices.SortFunc(standbys, func(a, b *harness.Keeper) int { return strings.Compare(a.UID, b.UID) })
	c.elected = standbys[0]
	c.ahead = standbys[1]
	c.aheadDB = c.DB(c.ahead).UID
	electedDB := c.DB(c.elected).UID
	if spec["synchronousReplication"] != false {
		harness.Await(t, waitTimeout, "only the electable standby is synchronous", func() (string, bool) {
			db := c.DB(c.old)
			want := []string{electedDB}
			return harness.Summary(c.Data()),
				slices.Equal(db.Spec.SynchronousStandbys, want) && slices.Equal(db.Status.SynchronousStandbys, want)
		})
	}
	c.old.SQL().Query("create table rows (n int)")
	c.old.SQL().Query(insert(1))
	c.AwaitCaughtUp(waitTimeout, c.old, standbys...)
	prepare(c)

	pid := c.old.SQL().Query("select pid from pg_stat_replication where application_name = '" +
		conf.ApplicationName(electedDB) + "'")
	var err error
	if c.stoppedSender, err = strconv.Atoi(pid); err != nil {
		t.Fatal(err)
	}
	c.old.Process.Freeze() // it would report the stall, and the electable standby would leave the list
	if err := unix.Kill(c.stoppedSender, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	c.old.SQL().Query("set synchronous_commit = local; " + insert(2))
	written := c.old.SQL().Query("select pg_current_wal_flush_lsn()")
	c.ahead.SQL().AwaitQuery(waitTimeout, "select pg_last_wal_receive_lsn() >= '"+written+"'", "true")
	return c
}

func (c aheadCluster) killMaster() {
	c.old.KillBoth()
	_ = unix.Kill(c.stoppedSender, unix.SIGKILL) // it would send the row before it noticed the postmaster's death
}

// wantKept checks that the new master acknowledges commits while the old one is down, and that the
// standby that was ahead follows it without a resync.
func (c aheadCluster) wantKept(t *testing.T) {
	t.Helper()
	c.AwaitMaster(2*waitTimeout, c.elected)
	c.AwaitRoute(waitTimeout, c.elected)
	c.ahead.SQL().Query("select pg_wal_replay_resume()")
	c.elected.SQL().Query(insert(3))
	c.ahead.SQL().AwaitQuery(waitTimeout, "select string_agg(n::text, ',' order by n) from rows", "1,2,3")
	if db := c.DB(c.ahead).UID; db != c.aheadDB {
		t.Errorf("the standby that was ahead has db %s, want its db %s", db, c.aheadDB)
	}
	from := c.AwaitHistory(waitTimeout, c.elected.UID+": fetched WAL before its promotion: ")
	if !strings.Contains(from, c.ahead.UID) {
		t.Errorf("the WAL was fetched from %q, want %s", from, c.ahead.UID)
	}
}

// protocol.md K17.
func TestElectedStandbyFetchesMissingWAL(t *testing.T) {
	t.Parallel()
	t.Run("synchronous, strict access", func(t *testing.T) {
		t.Parallel()
		spec := harness.Spec{"synchronousReplication": true, "defaultSUReplAccessMode": "strict"}
		c := startAheadCluster(t, spec, func(aheadCluster) {})
		c.killMaster()
		c.wantKept(t)
	})
	t.Run("asynchronous, in the next segment, both replays paused", func(t *testing.T) {
		t.Parallel()
		spec := harness.Spec{"synchronousReplication": false, "maxStandbyLag": 1 << 30}
		c := startAheadCluster(t, spec, func(c aheadCluster) {
			c.ahead.SQL().Query("select pg_wal_replay_pause()")
			c.elected.SQL().Query("select pg_wal_replay_pause()")
		})
		c.old.SQL().Query("select pg_switch_wal()")
		c.old.SQL().Query("create table next_segment ()")
		written := c.old.SQL().Query("select pg_current_wal_flush_lsn()")
		c.ahead.SQL().AwaitQuery(waitTimeout, "select pg_last_wal_receive_lsn() >= '"+written+"'", "true")
		c.killMaster()
		c.wantKept(t)
	})
	t.Run("after a WAL switch whose padding has not arrived", func(t *testing.T) {
		t.Parallel()
		var writers []int
		c := startAheadCluster(t, harness.Spec{"synchronousReplication": true}, func(c aheadCluster) {
			writers = c.old.SignalServer("background writer", unix.SIGSTOP) // it would write a record after the switch
			segment := c.old.SQL().Query("select pg_walfile_name(pg_switch_wal())")
			c.elected.SQL().AwaitQuery(waitTimeout, replayIsAtSegmentBoundary, "true")
			c.elected.SQL().AwaitQuery(waitTimeout, "select pg_last_wal_receive_lsn() = pg_last_wal_replay_lsn()", "true")
			overwriteEnd(t, filepath.Join(c.elected.PGDir(), "pg_wal", segment))
		})
		c.elected.SQL().AwaitQuery(waitTimeout, replayIsAtSegmentBoundary, "true")
		c.killMaster()
		for _, pid := range writers {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		c.wantKept(t)
	})
	t.Run("the old master keeps streaming to a paused standby", func(t *testing.T) {
		t.Parallel()
		c := startAheadCluster(t, harness.Spec{"synchronousReplication": true}, func(c aheadCluster) {
			c.ahead.SQL().Query("select pg_wal_replay_pause()")
		})
		c.old.Kill() // PostgreSQL keeps running, as if its machine had lost the store
		c.Ctl("failkeeper", c.old.UID)
		harness.Await(t, 2*waitTimeout, "the elected standby is promoted", func() (string, bool) {
			c.old.SQL().Query("set synchronous_commit = local; select pg_logical_emit_message(true, 'load', '')")
			recovering := c.elected.SQL().Query("select pg_is_in_recovery()")
			return recovering, recovering == "false"
		})
		c.old.SQL().Query("checkpoint")
		c.wantKept(t)
	})
}

const replayIsAtSegmentBoundary = `select (pg_last_wal_replay_lsn() - '0/0') % bytes_per_wal_segment = 0
	from pg_control_init()`

// overwriteEnd gives the end of a segment other bytes, as a recycled file has them.
func overwriteEnd(t *testing.T, path string) {
	t.Helper()
	const recycled = "the previous content"
	info, err := os.Stat(path)
	must(t, err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt([]byte(recycled), info.Size()-int64(len(recycled)))
	must(t, errors.Join(err, file.Close()))
}

// protocol.md K17. The WAL receiver panics if it can't write a segment, and PostgreSQL then exits.
func TestFetchThatCrashesDoesNotPreventThePromotion(t *testing.T) {
	t.Parallel()
	c := startAheadCluster(t, harness.Spec{"synchronousReplication": true}, func(aheadCluster) {})
	c.old.SQL().Query("select pg_switch_wal()")
	c.old.SQL().Query("set synchronous_commit = local; " + insert(3))
	segment := c.old.SQL().Query("select pg_walfile_name(pg_current_wal_lsn())")
	c.ahead.SQL().AwaitQuery(waitTimeout, allRows, "1,2,3")
	path := filepath.Join(c.elected.PGDir(), "pg_wal", segment)
	must(t, os.RemoveAll(path)) // a recycled segment may have that name
	must(t, os.Symlink("/dev/full", path))

	c.killMaster()
	c.AwaitMaster(2*waitTimeout, c.elected)
	c.elected.WantLog("No space left on device")
}

// If the standby that is ahead doesn't respond, the promotion proceeds without it. Commits then wait
// for its base backup, and the history counts that time as part of the outage.
func TestOutageLastsUntilCommitsAreAcknowledged(t *testing.T) {
	t.Parallel()
	c := startAheadCluster(t, harness.Spec{"synchronousReplication": true}, func(aheadCluster) {})
	c.ahead.Freeze()
	c.killMaster()
	c.AwaitRoute(2*waitTimeout, c.elected)
	routed := time.Now()
	harness.Consistently(t, time.Second, "the explanation says that commits wait", func() (string, bool) {
		text := c.Ctl("history", "--explain", "1")
		return text, strings.Contains(text, "commits wait for a synchronous standby")
	})
	blocked := time.Since(routed)

	c.ahead.Resume()
	c.AwaitHistory(3*waitTimeout, c.elected.UID+": commits are acknowledged again. Clients could not commit for ")
	c.elected.SQL().Query(insert(3))
	text := c.Ctl("history", "--explain", "1")
	t.Log(text)
	found := regexp.MustCompile(`- (\S+) until its synchronous standbys confirmed commits`).FindStringSubmatch(text)
	if found == nil {
		t.Fatal("the explanation has no synchronization phase")
	}
	if took, err := time.ParseDuration(found[1]); err != nil || took < blocked {
		t.Errorf("the synchronization took %s (%v), want at least %s", found[1], err, blocked)
	}
}

// Positions and timeline numbers don't show whether a standby may stream from another instance
// (protocol.md K17).
func TestWALIsAPrefixOnlyOfTheSameHistory(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	roles := postgresql.Roles{Superuser: "su", Replication: "repl"}
	master := newNode(t, "master", roles, "trust")
	master.initialise(cluster.NewConfig{})
	master.must(master.try(ctx, "create table t (i int)"))
	newStandby := func(name string) *node {
		n := newNode(t, name, roles, "trust")
		master.must(master.client.CreateSlot(ctx, conf.SlotName(name)))
		n.must(n.dataDir.BaseBackup(ctx, master.source(false, ""), postgresql.BackupMetadata{}, nil))
		n.start(master.behind(name))
		return n
	}
	elected := newStandby("elected")
	other := newStandby("other")
	wantPrefix := func(of string, want bool) {
		t.Helper()
		if got, err := elected.client.IsPrefixOf(ctx, other.source(true, ""), elected.sample()); err != nil || got != want {
			t.Errorf("IsPrefixOf(%s) = %t, %v, want %t", of, got, err, want)
		}
	}
	master.must(master.try(ctx, "insert into t values (1)"))
	elected.caughtUp(master)
	other.caughtUp(master)
	elected.must(elected.postmaster.Reload(ctx, elected.config(&conf.Recovery{Standby: true, TargetTimeline: "latest"})))
	elected.await("the end of its WAL receiver", func() bool { return !elected.sample().ReceiverUp })
	master.must(master.try(ctx, "insert into t values (2)"))
	other.caughtUp(master)
	wantPrefix("a standby that is ahead", true)
	state, err := elected.client.InspectPeer(ctx, other.source(true, ""))
	if err != nil || state.Position <= elected.sample().Position || state.Upstream != "127.0.0.1:"+master.options.Port {
		t.Errorf("InspectPeer = %+v, %v, want a standby that is ahead and streams from the master", state, err)
	}

	// The other standby continues as a primary without a new timeline, as after a loss of WAL.
	other.must(other.postmaster.Stop(ctx, postgresql.Fast))
	other.must(os.Remove(filepath.Join(other.options.DataDir, "standby.signal")))
	other.start(nil)
	other.must(other.try(ctx, "insert into t select generate_series(1, 1000)"))
	master.must(master.try(ctx, "insert into t values (3)"))
	elected.must(elected.postmaster.Reload(ctx, elected.config(master.behind("elected"))))
	elected.caughtUp(master)
	own := elected.sample()
	theirs := other.sample()
	if own.TimelineID != theirs.TimelineID || own.Position >= theirs.Position {
		t.Fatalf("the standby is at %s on timeline %d, want it before %s on timeline %d",
			own.Position, own.TimelineID, theirs.Position, theirs.TimelineID)
	}
	wantPrefix("another history with the same timeline number", false)
}
