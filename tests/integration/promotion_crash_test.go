//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// controlTimeline is the timeline that recovery_target_timeline = current selects.
const controlTimeline = `select greatest(timeline_id, min_recovery_end_timeline)
	from pg_control_checkpoint(), pg_control_recovery()`

// writtenSinceSwitchover returns a cluster of two whose standby has acknowledged commits in several segments of
// timeline 2, while its pg_control still names timeline 1. The writer has stopped.
func writtenSinceSwitchover(t *testing.T, synchronous bool) (*harness.Cluster, *harness.Writer) {
	t.Helper()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": synchronous,
		// A standby records its timeline when it writes a page.
		"pgParameters": harness.Parameters(map[string]string{"bgwriter_lru_maxpages": "0", "checkpoint_timeout": "1h"}),
	})})
	standby, master := pair(c)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	w.Stop()
	if synchronous {
		c.AwaitSynchronous(waitTimeout)
	}

	c.Ctl("switchover", "--yes")
	c.AwaitMaster(waitTimeout, master)
	c.AwaitHealthy(waitTimeout, 2)
	if synchronous {
		c.AwaitSynchronous(waitTimeout)
	}

	w = harness.StartWriterFrom(1_000_000, c.Proxies[0].SQL())
	for range 3 {
		w.AwaitRows(t, waitTimeout, 20)
		master.SQL().Query("select pg_switch_wal()")
	}
	w.AwaitRows(t, waitTimeout, 20)
	w.Stop()
	c.AwaitCaughtUp(waitTimeout, master, standby)
	if got := standby.SQL().Query(controlTimeline); got != "1" {
		t.Fatalf("the standby's pg_control has timeline %s, want 1", got)
	}
	return c, w
}

// crashAfterElection kills the master, and then its standby between the election and the promotion.
func crashAfterElection(t *testing.T, c *harness.Cluster) (elected *harness.Keeper) {
	t.Helper()
	master, standby := pair(c)
	if pids := standby.SignalServer("startup", unix.SIGSTOP); len(pids) != 1 { // so that no promotion completes
		t.Fatalf("%d startup processes instead of 1", len(pids))
	}
	master.KillBoth()
	c.AwaitData(waitTimeout, "the standby is elected", func(cd *cluster.ClusterData) bool {
		return cd.Master() != nil && cd.Master().Spec.KeeperUID == standby.UID
	})

	standby.Kill()
	startup := standby.SignalServer("startup", unix.SIGKILL)
	standby.StopPostgres()
	if len(startup) != 1 {
		t.Fatal("the standby was promoted before the crash")
	}
	return standby
}

// adoptStandby kills both members, and initializes a new cluster with the standby's data. Its keeper is left stopped.
func adoptStandby(c *harness.Cluster) (adopted *harness.Keeper) {
	master, standby := pair(c)
	standby.Kill()
	standby.StopPostgres()
	master.KillBoth()
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{
		"initMode": "existing", "existingConfig": harness.Spec{"keeperUID": standby.UID},
	})))
	return standby
}

func TestCrashedStandbyIsPromotedOnItsLastTimeline(t *testing.T) {
	t.Parallel()
	for name, synchronous := range map[string]bool{"synchronous": true, "asynchronous": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, w := writtenSinceSwitchover(t, synchronous)
			elected := crashAfterElection(t, c)
			elected.Start()
			elected.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
			w.WantAll(t, elected.SQL())
		})
	}
}

// protocol.md K22. A promotion removes standby.signal before it records the new timeline.
func TestCrashWithinPromotionStillCreatesTimeline(t *testing.T) {
	t.Parallel()
	c, w := writtenSinceSwitchover(t, true)
	elected := crashAfterElection(t, c)
	must(t, os.Remove(filepath.Join(elected.PGDir(), "standby.signal")))

	elected.Start()
	elected.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	if got := elected.SQL().Query("select left(pg_walfile_name(pg_current_wal_lsn()), 8)"); got != "00000003" {
		t.Errorf("timeline = %s, want 00000003", got)
	}
	w.WantAll(t, elected.SQL())
}

// protocol.md K28.
func TestCrashedStandbyIsAdoptedOnItsLastTimeline(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(dir string) error{
		"as it is":               func(string) error { return nil },
		"without standby.signal": func(dir string) error { return os.Remove(filepath.Join(dir, "standby.signal")) },
		"with the history file of a timeline that it never reached": func(dir string) error {
			return os.Link(filepath.Join(dir, "pg_wal/00000002.history"), filepath.Join(dir, "pg_wal/00000003.history"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, w := writtenSinceSwitchover(t, true)
			adopted := adoptStandby(c)
			must(t, edit(adopted.PGDir()))
			adopted.Start()
			c.AwaitMaster(waitTimeout, adopted)
			w.WantAll(t, adopted.SQL())
		})
	}
}

// secondSegment returns the path of the second segment of timeline 2, which has commits before and after it.
func secondSegment(t *testing.T, k *harness.Keeper) string {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(k.PGDir(), "pg_wal", "00000002????????????????"))
	if err != nil || len(segments) < 4 {
		t.Fatalf("segments of timeline 2 = %q, %v, want at least 4", segments, err)
	}
	return segments[1]
}

// protocol.md K22. Only the WAL beyond the gap shows that commits are missing.
func TestAdoptedStandbyWithGapIsNotPromoted(t *testing.T) {
	t.Parallel()
	c, w := writtenSinceSwitchover(t, true)
	adopted := adoptStandby(c)
	segment := secondSegment(t, adopted)
	must(t, os.Rename(segment, segment+".lost"))

	adopted.Start()
	awaitProblem(t, c, "a promotion would lose commits")

	must(t, os.Rename(segment+".lost", segment))
	adopted.Restart()
	c.AwaitMaster(waitTimeout, adopted)
	w.WantAll(t, adopted.SQL())
}

// protocol.md K22, S11. The elected standby loses WAL that it had confirmed but not replayed.
func TestStandbyThatLacksWALIsNotPromoted(t *testing.T) {
	t.Parallel()
	t.Run("it fetches the WAL from another standby", func(t *testing.T) { electedStandbyLosesWAL(t, true) })
	t.Run("the other standby is elected", func(t *testing.T) { electedStandbyLosesWAL(t, false) })
}

func electedStandbyLosesWAL(t *testing.T, canFetch bool) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	elected, other := standbys[0], standbys[1]
	if elected != c.SyncStandby() {
		elected, other = other, elected
	}
	master.SQL().Query(makeTable)
	master.SQL().Query("select pg_switch_wal()")
	master.SQL().Query(insert(1))
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	if pids := elected.SignalServer("startup", unix.SIGSTOP); len(pids) != 1 {
		t.Fatalf("%d startup processes instead of 1", len(pids))
	}
	// A record of the background writer might reach only one standby.
	for _, pid := range master.SignalServer("background writer", unix.SIGSTOP) {
		t.Cleanup(func() { _ = unix.Kill(pid, unix.SIGCONT) }) // it then notices that its postmaster is dead
	}
	master.SQL().Query("select pg_switch_wal()")
	master.SQL().Query(insert(2))
	segment := master.SQL().Query("select pg_walfile_name(pg_current_wal_lsn())")
	c.AwaitCaughtUp(waitTimeout, master, other)

	// A frozen proxy delays the election until the standbys have reported that they have lost the master.
	c.Proxies[0].Freeze()
	master.KillBoth()
	c.AwaitData(waitTimeout, "the master is fenced", (*cluster.ClusterData).IsFenced)
	c.AwaitHeartbeats(waitTimeout, standbys...)
	path, want := filepath.Join(elected.PGDir(), "pg_wal", segment), elected
	must(t, os.Remove(path))
	if !canFetch {
		must(t, os.Mkdir(path, 0o700))
		want = other
	}
	c.Proxies[0].Resume()
	c.AwaitData(waitTimeout, "the standby is elected", func(cd *cluster.ClusterData) bool {
		return cd.Master().Spec.KeeperUID == elected.UID
	})
	elected.SignalServer("startup", unix.SIGCONT)

	c.AwaitMaster(2*waitTimeout, want)
	if got := want.SQL().Query(selectRows); got != "1 2" {
		t.Errorf("rows = %q, want 1 2", got)
	}
}
