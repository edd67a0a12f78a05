package keeper

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/store"
)

// starvationTimeout is how long a standby is without WAL before its first resync.
const starvationTimeout = 10 * time.Minute

// standsDry wants the standby to ask for a new copy after as long as that, not before.
func (b *bench) standsDry(after time.Duration) {
	b.t.Helper()
	settle(after - time.Minute)
	if b.info().PostgresState.Forked {
		b.t.Errorf("a minute too early it asked for a copy")
	}
	settle(2 * time.Minute)
	if !b.info().PostgresState.Forked {
		b.t.Errorf("%s after its last WAL it didn't ask for a copy", after+time.Minute)
	}
}

// copyAnew gives the keeper another db in place of db1, as the sentinel does.
func (b *bench) copyAnew() {
	b.t.Helper()
	b.edit(func(cd *cluster.ClusterData) {
		db := cd.DBs["db1"]
		delete(cd.DBs, "db1")
		db.UID, db.Generation, db.Spec.InitMode = "db4", 1, cluster.InitResync
		cd.DBs["db4"] = db
	})
	settle(5 * time.Second)
}

func TestAStandbyWithoutWALIsCopiedAnewLaterAndLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		b.edit(func(cd *cluster.ClusterData) {
			cd.DBs["db2"].Status.Healthy = true
			cd.DBs["db2"].Status.CurrentGeneration = cd.DBs["db2"].Generation
		})
		settle(time.Hour)
		if b.info().PostgresState.Forked {
			t.Fatal("a standby that streams asked for a copy")
		}
		b.pg.set(func() { b.pg.sample.ReceiverUp, b.pg.sample.AwaitsWAL = false, true })
		b.standsDry(starvationTimeout)
		// The sentinel has it copied, which doesn't help.
		b.copyAnew()
		if s := b.info().PostgresState; s.UID != "db4" || s.Forked {
			t.Fatalf("after the copy it reported %+v", s)
		}
		b.pg.set(func() { b.pg.sample.ReceiverUp, b.pg.sample.AwaitsWAL = false, true })
		b.standsDry(2 * starvationTimeout)
	})
}

func TestAStandbyIsKeptThatCouldNotBeCopied(t *testing.T) {
	for name, break_ := range map[string]func(*bench){
		"the master refuses the login": func(b *bench) { b.pg.fails["serves WAL"] = errors.New("no") },
		"there is no room":             func(b *bench) { b.pg.free = 1 },
		"WAL comes now and then":       func(b *bench) { b.pg.sample.Position += 5 },
		"the master is not healthy":    func(b *bench) {},
		"it has WAL left to replay":    func(b *bench) { b.pg.sample.AwaitsWAL = false },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := elected(t, false)
				defer b.stop()
				b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.Healthy = name != "the master is not healthy" })
				b.pg.set(func() { b.pg.sample.ReceiverUp, b.pg.sample.AwaitsWAL = false, true })
				for range 4 {
					b.pg.set(func() { break_(b) })
					settle(starvationTimeout / 2)
				}
				if s := b.info().PostgresState; s.Forked || s.XLogPos != b.pg.sample.Position {
					t.Errorf("it reported %+v", s)
				}
			})
		})
	}
}

// Its master may have lost WAL and written other WAL in its place.
func TestDataThatGotNoWALIsKeptBesideItsCopy(t *testing.T) {
	for _, tt := range []struct{ dry, restarted bool }{{}, {dry: true}, {dry: true, restarted: true}} {
		synctest.Test(t, func(t *testing.T) {
			b := elected(t, false)
			defer b.stop()
			b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.Healthy = true })
			want := []string{}
			if tt.dry {
				b.pg.set(func() { b.pg.sample.ReceiverUp, b.pg.sample.AwaitsWAL, b.pg.unfit = false, true, true })
				b.standsDry(starvationTimeout)
				want = append(want, "postgres.aside.1")
			} else {
				b.pg.set(func() { b.pg.unfit = true })
			}
			if tt.restarted {
				b.crash()
				b.start()
				b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
				settle(10 * time.Second)
			}
			b.copyAnew()
			settle(2 * time.Minute)
			if b.pg.setAsides != 1 {
				t.Fatalf("%d copies were made, want 1", b.pg.setAsides)
			}
			b.wantAsides("copied", want...)
		})
	}
}

// A rewind would undo in place what may be nowhere else.
func TestDataThatGotNoWALIsNotRewound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := returned(t, false, func(b *bench, cd *cluster.ClusterData) {
			b.save("rejoinstate", string(store.Encode(state.Rejoin{WALStarved: true})))
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			if db := cd.DBs["db4"]; db != nil {
				db.Spec.UsePgrewind = true
			}
		}, `{"db2":""}`)
		defer b.stop()
		settle(2 * time.Minute)
		b.wantCalls("past the fork", "start", "stop fast", "basebackup host2", "start")
		b.wantAsides("copied", "postgres.aside.1")
	})
}

func TestAStandbyWithoutWALMayBeElectedWhenItsMasterFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		healthy := func(is bool) { b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.Healthy = is }) }
		healthy(true)
		b.pg.set(func() { b.pg.sample.ReceiverUp, b.pg.sample.AwaitsWAL = false, true })
		b.standsDry(starvationTimeout)
		healthy(false)
		settle(time.Second)
		if b.info().PostgresState.Forked {
			t.Error("it still asks for a copy, which makes it no candidate")
		}
		if !b.keeper.stored.State().Rejoin.WALStarved {
			t.Error("its data isn't kept any more")
		}
		b.elect()
		settle(time.Minute)
		if b.keeper.stored.State().Rejoin.WALStarved {
			t.Error("a master, whose data all others have, could not be rewound later")
		}
	})
}
