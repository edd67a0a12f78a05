package keeper

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

func (f fakeDataDir) HasNoTransactions(context.Context, uint64, wal.LSN, wal.LSN) (none bool, err error) {
	f.set(func() { none = !f.hasDivergedCommit })
	return none, nil
}

func (f fakeDataDir) LastLeftoverOID(context.Context) (last uint32, err error) {
	f.set(func() { last = f.leftoverOID })
	return last, nil
}

func (f fakeDataDir) RemoveLeftoverFiles(ctx context.Context, _ uint64, _ wal.LSN) (bool, error) {
	if last, _ := f.LastLeftoverOID(ctx); last == 0 {
		return false, nil
	}
	return true, f.do("remove leftovers", func() { f.leftoverOID = 0 })
}

func (f fakeClient) SkipOIDs(context.Context, uint32) (wal.LSN, error) {
	return 20, f.do("skip OIDs", func() { f.leftoverOID = 0 })
}

// protocol.md K48.
func TestLeftoverFilesAreRemovedOnlyForARewindThatCompletes(t *testing.T) {
	const (
		removed = "recover crash,prepare,remove leftovers,"
		copied  = "basebackup host2,start,dropaside"
	)
	for name, tt := range map[string]struct {
		inject func(*fake)
		want   string
	}{
		"pg_rewind succeeds":      {func(*fake) {}, removed + "rewind,start"},
		"pg_rewind can't connect": {func(f *fake) { f.fails["rewind"] = postgresql.ErrRewindNotConnected }, removed + copied},
		"no rewind required":      {func(f *fake) { f.noRewindRequired = true }, removed + "rewind," + copied},
		"the recovery fails":      {func(f *fake) { f.fails["recover crash"] = errors.New("PANIC") }, copied},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := crashedMaster(t, 20, false, func(f *fake) { f.leftoverOID = 20000; tt.inject(f) })
				defer h.stop()
				synctest.Sleep(2 * time.Minute)
				if got := strings.Join(h.pg.takeCalls(), ","); got != tt.want {
					t.Errorf("calls = %s, want %s", got, tt.want)
				}
			})
		})
	}
}

// protocol.md K9 and K47. With 5 bytes free, the new data fits only in place of the old.
func TestDivergedStandbyIsReplacedInPlaceOfARewind(t *testing.T) {
	for name, tt := range map[string]struct {
		commit, usePgrewind, sourceHealthy bool
		free                               uint64
		want                               string
	}{
		"no transaction has ended":   {false, true, true, 100, "prepare,rewind,start"},
		"both fit":                   {true, true, true, 100, "basebackup host2,start"},
		"both fit, no usePgrewind":   {true, false, true, 100, "basebackup host2,start"},
		"no space":                   {true, true, true, 5, "aside,dropaside,basebackup host2,start"},
		"no space, no usePgrewind":   {true, false, true, 5, ""},
		"no space, unhealthy source": {true, true, false, 5, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := returnedMaster(t, false, func(h *harness, cd *cluster.ClusterData) {
					h.editSaved(func(s *state.State) { s.Followed = state.Followed{DB: "db0", Standby: true} })
					h.pg.set(func() {
						h.pg.dataDir.State, h.pg.dataDir.StandbySignal = postgresql.ShutDownInRecovery, true
						h.pg.history = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
						h.pg.hasDivergedCommit, h.pg.free = tt.commit, tt.free
					})
					cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
					cd.DBs["db2"].Status.Healthy = tt.sourceHealthy
					cd.DBs["db4"].Spec.UsePgrewind = tt.usePgrewind
				}, `{"db2":""}`)
				defer h.stop()
				synctest.Sleep(2 * time.Minute)

				want := strings.TrimSuffix("start,stop fast,"+tt.want, ",")
				if got := strings.Join(h.pg.takeCalls(), ","); got != want {
					t.Errorf("calls = %s, want %s", got, want)
				}
			})
		})
	}
}
