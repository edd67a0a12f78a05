//go:build integration

package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// startMinZero starts a synchronous cluster with a minimum of 0 and the default timeouts, and a client that writes.
func startMinZero(t *testing.T, keepers int) (*harness.Cluster, *harness.Writer) {
	t.Helper()
	spec := defaults(harness.Spec{"minSynchronousStandbys": 0})
	c := harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.Throttle(5 * time.Millisecond)
	w.AwaitRows(t, waitTimeout, 20)
	return c, w
}

// protocol.md F3
func TestStoppedStandbyLeavesTheListFirst(t *testing.T) {
	t.Parallel()
	c, w := startMinZero(t, 3)
	stop := func(k *harness.Keeper, wantInSync ...string) {
		t.Helper()
		at := time.Now()
		k.Stop()
		if master := c.Data().Master(); !slices.Equal(master.Spec.SynchronousStandbys, wantInSync) ||
			!slices.Equal(master.Status.SynchronousStandbys, wantInSync) {
			t.Errorf("%s has stopped with %s, want only %q listed and in sync", k.UID, harness.Summary(c.Data()), wantInSync)
		}
		if k.Logged(0, "stopping anyway") {
			t.Errorf("%s has stopped while commits waited for it", k.UID)
		}
		took := time.Since(at).Round(time.Millisecond)
		w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
		t.Logf("%s stopped in %s, with %s without a commit", k.UID, took, w.Gap(at).Round(time.Millisecond))
	}

	_, standbys := c.Roles()
	first := c.SyncStandby()
	last := standbys[slices.IndexFunc(standbys, func(k *harness.Keeper) bool { return k != first })]
	stop(first, c.DB(last).UID)
	stop(last)

	// The same holds for a restart of PostgreSQL alone.
	last.Start()
	c.AwaitSynchronous(waitTimeout)
	at, mark := time.Now(), c.Leader().Mark()
	c.Ctl("restart", last.UID)
	c.Leader().AwaitLog(waitTimeout, mark, "["+last.UID+"] -> []")
	if cd := c.Data(); !cd.Master().KnowsInSync(c.DB(last).UID) {
		t.Errorf("the restart has ended without a successor: %s", harness.Summary(cd))
	}
	t.Logf("restart: %s without a commit", w.Gap(at).Round(time.Millisecond))

	// The master's turn needs a standby that is in sync again.
	c.Patch(`{"automaticPgRestart": true, "pgParameters": {"max_files_per_process": "900"}}`)
	master, _ := c.Roles()
	for _, k := range []*harness.Keeper{last, master} {
		k.SQL().AwaitQuery(2*waitTimeout, "show max_files_per_process", "900")
	}
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	w.WantAll(t, c.Proxies[0].SQL())
}

// The master's last report is healthy, but no proxy reaches it after the standby's announcement (protocol.md F3).
func TestStandbyThatStopsAsTheMasterDiesStaysItsSuccessor(t *testing.T) {
	t.Parallel()
	c, w := startMinZero(t, 2)
	master, standbys := c.Roles()
	standby := standbys[0]

	master.Freeze()
	standby.Stop()
	standby.WantLog("waiting until the master no longer waits for this standby")
	master.KillAllOfPostgres()
	master.Kill()

	standby.Start()
	c.AwaitMaster(2*waitTimeout, standby)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	w.WantAll(t, c.Proxies[0].SQL())
}

// Only the checkpointer puts a list into force (protocol.md K29).
func TestStandbyIsNotInSyncWhileTheCheckpointerIsSuspended(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ oldListStays, wantCheckpoint bool }{
		"commits wait for no standby":         {oldListStays: false, wantCheckpoint: false},
		"commits still wait for the old list": {oldListStays: true, wantCheckpoint: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, w := startMinZero(t, 2)
			master, standbys := c.Roles()
			standby := standbys[0]
			suspend := func() {
				if len(master.SignalServer("checkpointer", unix.SIGSTOP)) != 1 {
					t.Fatal("the master has no checkpointer")
				}
			}
			defer master.SignalServer("checkpointer", unix.SIGCONT)
			const lastCheckpoint = "select checkpoint_lsn::text from pg_control_checkpoint()"
			before := master.SQL().Query(lastCheckpoint)

			if tt.oldListStays {
				w.Stop() // its commits would time out
				suspend()
			}
			standby.Stop()
			master.SQL().AwaitQuery(waitTimeout, "show synchronous_standby_names", "")
			if !tt.oldListStays {
				w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
				suspend()
			}

			standby.Start()
			master.SQL().AwaitQuery(waitTimeout, "select sync_state from pg_stat_replication", "sync")
			harness.Consistently(t, 4*time.Second, "the standby can't be elected", func() (string, bool) {
				cd := c.Data()
				return harness.Summary(cd), len(cd.Master().Status.SynchronousStandbys) == 0
			})

			master.SignalServer("checkpointer", unix.SIGCONT)
			c.AwaitSynchronous(waitTimeout)
			if got := master.SQL().Query(lastCheckpoint) != before; got != tt.wantCheckpoint {
				t.Errorf("the keeper has requested a checkpoint: %t, want %t", got, tt.wantCheckpoint)
			}

			master.KillBoth()
			c.AwaitMaster(2*waitTimeout, standby)
			c.AwaitRoute(waitTimeout, standby)
			w.WantAll(t, c.Proxies[0].SQL())
		})
	}
}

// The server has the number of an old minor release, and hides that its checkpointer has started. So the keeper needs a
// test commit. The server doesn't have the fault of such a release (protocol.md K10).
func TestOldMinorReleaseAdmitsUsersAfterAProof(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) >= 18 {
		// Job pg13 runs this.
		t.Skip("all minor releases of this version wait from the start")
	}
	files := newInstallation(t)
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: byDefault.with(harness.Spec{"failInterval": "20s"}),
		Keeper: func(k *harness.Keeper) { k.Flags = []string{"--pg-bin-path=" + files.bin} },
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	master.SQL().Query("create role app login password 'app'")

	tested := strings.Fields(master.SQL().Query("show server_version"))[0]
	major, minor, _ := strings.Cut(tested, ".")
	files.install(tested, major+"."+strings.Repeat("0", len(minor)))
	path := filepath.Join(files.bin, "postgres")
	program, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, bytes.ReplaceAll(program, []byte("CheckpointerMain"), []byte("CheckpointerIdle")), 0o755))

	restartProves := func() bool {
		t.Helper()
		mark, postmaster := master.Mark(), master.Postmaster()
		c.Ctl("restart", "--in-place", "--yes", master.UID)
		master.SQL().As("app", "app").AwaitQuery(waitTimeout, "select 1", "1")
		if master.Postmaster() == postmaster {
			t.Fatalf("%s was not restarted", master.UID)
		}
		return master.Logged(mark, "this minor release may not wait")
	}
	if !restartProves() {
		t.Error("users were admitted without a proof")
	}

	standbys[0].Stop()
	c.AwaitData(waitTimeout, "the list is empty", func(cd *cluster.ClusterData) bool {
		return len(cd.Master().Spec.SynchronousStandbys) == 0
	})
	if restartProves() {
		t.Error("the keeper has proven an empty list")
	}
}

// Only the checkpointer tells commits that the list is empty, unless the commit guard does (protocol.md K29). A
// suspended checkpointer stands for one that is busy with a long checkpoint.
func TestCommitsContinueWithoutAStandbyWhileTheCheckpointerIsBusy(t *testing.T) {
	t.Parallel()
	for name, masterDies := range map[string]bool{"the standby stops": false, "the master dies": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, w := startMinZero(t, 2)
			master, standby := pair(c)
			master.AwaitProbed(waitTimeout, 1)
			lost, remaining := standby, master
			if masterDies {
				lost, remaining = master, standby
			}
			if len(remaining.SignalServer("checkpointer", unix.SIGSTOP)) != 1 {
				t.Fatal("the instance has no checkpointer")
			}
			defer remaining.SignalServer("checkpointer", unix.SIGCONT)

			at := time.Now()
			if masterDies {
				lost.KillBoth()
			} else {
				lost.Stop()
			}
			remaining.AwaitLog(waitTimeout, 0, "asking the commit guard to release commits")
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			t.Logf("%s without a commit", w.Gap(at).Round(time.Millisecond))

			// The next list is in force only when the checkpointer has caught up.
			remaining.SignalServer("checkpointer", unix.SIGCONT)
			lost.Start()
			c.AwaitHealthy(2*waitTimeout, 2)
			remaining.KillBoth()
			c.AwaitNewMaster(waitTimeout, remaining)
			w.WantAll(t, c.Proxies[0].SQL())
		})
	}
}

func TestStatusNamesTheCheckpointForWhichCommitsWaitWithoutTheGuard(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: defaults(nil),
		Keeper: func(k *harness.Keeper) { k.Flags = []string{"--commit-guard=false"} },
	})
	master, standby := pair(c)
	master.SignalServer("checkpointer", unix.SIGSTOP)
	defer master.SignalServer("checkpointer", unix.SIGCONT)
	standby.Stop()
	c.Proxies[0].SQL().StartQuery(makeTable)
	c.AwaitProblem(waitTimeout, "status", "only after its present checkpoint")

	// A standby that returns confirms those commits.
	standby.Start()
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_tables where tablename = 'rows'", "1")
	if master.Logged(0, "context deadline exceeded") {
		t.Error("the standby was listed only after a timeout")
	}
}
