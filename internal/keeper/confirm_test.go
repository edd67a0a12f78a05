package keeper

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// synchronous is a primary that waits for db2, which streams from it.
func synchronous(t *testing.T) *bench {
	b := running(t, nil)
	b.goSynchronous()
	b.pg.stream(20, "db2")
	settle(3 * time.Second)
	b.wantReport("synchronous", []string{"db2"}, nil)
	b.pg.took()
	return b
}

// goSynchronous has the master wait for db2.
func (b *bench) goSynchronous() {
	b.t.Helper()
	on := true
	b.edit(func(cd *cluster.ClusterData) {
		cd.Cluster.Spec.SynchronousReplication = &on
		db := cd.DBs["db1"]
		db.Generation, db.Spec.SynchronousReplication, db.Spec.SynchronousStandbys = 2, true, []string{"db2"}
	})
}

// wantReport compares what is published of the synchronous standbys.
func (b *bench) wantReport(when string, inSync, doubted []string) {
	b.t.Helper()
	if s := b.info().PostgresState; !slices.Equal(s.SynchronousStandbys, inSync) || !slices.Equal(s.UnverifiedStandbys, doubted) {
		b.t.Errorf("%s: reported in sync %q, doubted %q; want %q, %q", when, s.SynchronousStandbys, s.UnverifiedStandbys, inSync, doubted)
	}
}

func TestAnotherClientUnderAStandbysNamePutsItInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := synchronous(t)
		defer b.stop()
		// It comes beside the standby, which then dies.
		impostor := postgresql.ReplicationRow{ApplicationName: conf.ApplicationName("db2"), State: "streaming", SyncState: "sync", Flush: 1000, PID: 7}
		b.pg.set(func() { b.pg.sample.Standbys = append(b.pg.sample.Standbys, impostor) })
		settle(3 * time.Second)
		b.wantCalls("an impostor", "end sender")
		b.wantReport("the standby streams on", []string{"db2"}, nil)
		b.pg.set(func() { b.pg.sample.Standbys, b.pg.sample.Position = []postgresql.ReplicationRow{impostor}, 50 })
		settle(3 * time.Second)
		b.wantReport("the standby is gone, and so is the impostor", nil, []string{"db2"})

		b.pg.stream(49, "db2")
		settle(3 * time.Second)
		b.wantReport("the standby is back and may lack what was confirmed", nil, []string{"db2"})
		b.pg.stream(50, "db2")
		settle(3 * time.Second)
		b.wantReport("the standby has caught up", []string{"db2"}, nil)
	})
}

func TestWhatStandbysReplayedIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := synchronous(t)
		defer b.stop()
		b.pg.set(func() { b.pg.sample.Standbys[0].Replay = 19 })
		settle(10 * time.Second)
		if got := b.info().PostgresState.Replayed["db2"]; got != 19 {
			t.Errorf("replayed %d, want 19", got)
		}
	})
}

// A slot that PostgreSQL gave up is made again, and begins where the standby has never been.
func TestASlotMadeAnewTellsNothingOfItsStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := synchronous(t)
		defer b.stop()
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.Followers = []string{"db2"} })
		settle(3 * time.Second)
		b.pg.took()
		b.pg.stream(0)
		b.pg.set(func() {
			b.pg.slots = []postgresql.Slot{{Name: conf.SlotName("db2"), Physical: true, Lost: true}}
			b.pg.sample.Flushed = map[string]wal.LSN{conf.SlotName("db2"): 20}
		})
		settle(10 * time.Second)
		if calls := b.pg.took(); !slices.Contains(calls, "slot stolon_db2") {
			t.Fatalf("the slot was not made anew: %v", calls)
		}
		b.pg.set(func() { b.pg.sample.Flushed = map[string]wal.LSN{conf.SlotName("db2"): 500} })
		settle(10 * time.Second)
		if at, told := b.info().PostgresState.Flushed["db2"]; told {
			t.Errorf("the standby, which had flushed 20, is said to have flushed %d", at)
		}
	})
}
