package keeper

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
)

// setSyncList gives the master a generation with these synchronous standbys.
func (h *harness) setSyncList(standbys ...string) {
	h.edit(func(cd *cluster.ClusterData) {
		db := cd.DBs["db1"]
		db.Generation++
		db.Spec.SynchronousStandbys = standbys
	})
	synctest.Sleep(3 * time.Second)
}

// protocol.md K29.
func TestProofOfAListThatFollowsAnEmptyOne(t *testing.T) {
	const (
		reload      = "reload, request feedback, "
		checkpoints = "checkpoint, checkpoint"
	)
	for name, tt := range map[string]struct {
		before func(*harness)
		want   string
	}{
		"a commit waits": {func(*harness) {}, "ignoring commit, " + reload + "waiting commit"},
		"the first wait is not seen": {
			func(h *harness) { h.pg.set(func() { h.pg.unseenWaits = 1 }) },
			"ignoring commit, " + reload + "waiting commit, waiting commit",
		},
		"commits still wait for the old list": {
			func(h *harness) { h.pg.set(func() { h.pg.commitsWait = true }) },
			"ignoring commit, " + reload + checkpoints,
		},
		"the commit guard has released commits": {
			func(h *harness) {
				h.pg.takeCalls()
				h.pg.set(func() { h.pg.sample.CommitWait = time.Second })
				synctest.Sleep(2 * time.Second)
				h.wantCalls("commits wait without a list", "release commits")
			},
			reload + checkpoints,
		},
		"the test commit fails": {
			func(h *harness) { h.pg.set(func() { h.pg.fails["waiting commit"] = errors.New("too many clients") }) },
			"ignoring commit, " + reload + checkpoints,
		},
		"the checkpointer may not have started": {
			func(h *harness) {
				h.pg.set(func() { h.pg.sample.CheckpointerStarted = false })
				synctest.Sleep(5 * time.Second)
			},
			reload + checkpoints,
		},
		"the old list was never proven": {
			func(h *harness) {
				h.pg.set(func() { h.pg.hangs = "waiting commit" })
				h.setSyncList("db2")
				h.setSyncList()
			},
			reload + checkpoints,
		},
		"another keeper process has written the earlier lists": {
			func(h *harness) {
				h.crash()
				h.start()
				h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
				synctest.Sleep(5 * time.Second)
			},
			reload + checkpoints,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := running(t, nil)
				defer func() { h.stop() }()
				h.pg.set(func() { h.pg.sample.CheckpointerStarted = true })
				h.goSynchronous()
				h.pg.stream(20, "db2")
				synctest.Sleep(3 * time.Second)
				h.setSyncList()

				tt.before(h)
				h.pg.takeCalls()
				h.setSyncList("db2")
				h.wantCalls("listed again", strings.Split(tt.want, ", ")...)
				h.wantReport("listed again", []string{"db2"}, nil)
			})
		})
	}
}

// protocol.md K10.
func TestOldMinorReleaseAdmitsUsersOnlyWhenCommitsWait(t *testing.T) {
	for name, tt := range map[string]struct {
		version                        cluster.BinaryVersion
		emptyList, checkpointerStarted bool
		wantProof                      bool
	}{
		"15.12":                    {version: cluster.BinaryVersion{Maj: 15, Min: 12}, wantProof: true},
		"15.13":                    {version: cluster.BinaryVersion{Maj: 15, Min: 13}},
		"18.0":                     {version: cluster.BinaryVersion{Maj: 18}},
		"17.4 with an empty list":  {version: cluster.BinaryVersion{Maj: 17, Min: 4}, emptyList: true},
		"17.4 with a checkpointer": {version: cluster.BinaryVersion{Maj: 17, Min: 4}, checkpointerStarted: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := synchronousMaster(t)
				defer func() { h.stop() }()
				if tt.emptyList {
					h.setSyncList()
				}
				admitsUsers := func() (admits bool) {
					isForUsers := func(line string) bool { return strings.HasPrefix(line, "host all all ") }
					h.pg.set(func() { admits = slices.ContainsFunc(h.pg.config.HBA, isForUsers) })
					return admits
				}

				h.pg.set(func() {
					h.pg.sample.Version = tt.version
					h.pg.sample.CheckpointerStarted = tt.checkpointerStarted
					h.pg.unseenWaits = 1 << 20
				})
				h.pg.kill()
				synctest.Sleep(5 * time.Second)
				h.pg.stream(20, "db2")
				synctest.Sleep(5 * time.Second)
				if got := admitsUsers(); got == tt.wantProof {
					t.Errorf("users are admitted before a commit waits: %t, want %t", got, !tt.wantProof)
				}

				h.pg.set(func() { h.pg.unseenWaits = 0 })
				synctest.Sleep(5 * time.Second)
				if !admitsUsers() {
					t.Error("users are not admitted although commits wait")
				}
			})
		})
	}
}

// protocol.md K29. The previous process of the keeper has asked a backend to release commits, and that is suspended.
func TestNoListIsWrittenWhileAReleaseMayTakeEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := synchronousMaster(t)
		defer func() { h.stop() }()
		h.setSyncList()
		h.pg.set(func() { h.pg.releaseRuns = errors.New("it has not ended yet") })

		h.pg.takeCalls()
		h.setSyncList("db2")
		h.wantCalls("while the backend exists")

		h.pg.set(func() { h.pg.releaseRuns = nil })
		synctest.Sleep(10 * time.Second)
		h.wantCalls("after its end", "reload", "request feedback", "checkpoint", "checkpoint")
	})
}
