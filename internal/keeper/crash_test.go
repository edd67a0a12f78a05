package keeper

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// crashedMaster is like returnedMaster, but the instance has crashed. Its WAL ends at 20.
func crashedMaster(t *testing.T, fork wal.LSN, usePgrewind bool, inject func(*fake)) *harness {
	return returnedMaster(t, false, func(h *harness, cd *cluster.ClusterData) {
		history := []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: fork}}
		cd.DBs["db2"].Status.TimelinesHistory = history
		cd.DBs["db4"].Spec.UsePgrewind = usePgrewind
		h.pg.set(func() {
			h.pg.history = history
			h.pg.dataDir.State = postgresql.InProduction
			inject(h.pg)
		})
	}, `{"db2":""}`)
}

// protocol.md K34.
func TestCrashedMasterNeverFollowsAsItIs(t *testing.T) {
	const (
		rewound = "recover crash,prepare,rewind,start"
		kept    = "basebackup host2,start"
		removed = kept + ",dropaside"
	)
	rejected := loginError(cluster.LoginRejected, "no pg_hba.conf entry")
	nothing := func(*fake) {}
	fail := func(call string, err error) func(*fake) { return func(f *fake) { f.fails[call] = err } }

	for name, tt := range map[string]struct {
		fork        wal.LSN
		usePgrewind bool
		inject      func(*fake)
		want        string
	}{
		"ends at the fork":                {20, false, nothing, rewound},
		"ends past the fork":              {19, false, nothing, kept},
		"ends past the fork, usePgrewind": {19, true, nothing, rewound},
		"ends before the fork":            {21, true, nothing, kept},
		"neither hints nor checksums":     {20, false, fail("check rewind", postgresql.ErrCannotRewind), removed},
		"recovery fails":                  {20, true, fail("recover crash", errors.New("PANIC")), removed},
		"the host fails":                  {20, true, fail("recover crash", errors.New("out of memory")), ""},
		"pg_rewind fails": {
			20, true, fail("rewind", errors.New("broken")), "recover crash,prepare," + removed,
		},
		"the source rejects the superuser": {20, true, fail("prepare", rejected), "recover crash," + removed},
		"the source rejects both roles": {20, true, func(f *fake) {
			f.fails["prepare"] = rejected
			f.fails["replication login"] = rejected
		}, "recover crash"},
		"the source is full": {20, true, fail("prepare", loginError(cluster.LoginFull, "too many")), "recover crash"},
		"started as a standby by an operator": {20, false, func(f *fake) {
			f.dataDir.State, f.dataDir.StandbySignal = postgresql.ShutDownInRecovery, true
		}, rewound},
		"no rewind required": {
			20, true, func(f *fake) { f.noRewindRequired = true }, "recover crash,prepare,rewind," + removed,
		},
		"stopped in crash recovery": {20, false, func(f *fake) { f.dataDir.State = postgresql.ShutDownInRecovery }, rewound},
		"a backup":                  {20, false, func(f *fake) { f.dataDir.BackupLabel = true }, "start,stop fast,start"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := crashedMaster(t, tt.fork, tt.usePgrewind, tt.inject)
				defer h.stop()
				synctest.Sleep(2 * time.Minute)
				if got := strings.Join(h.pg.takeCalls(), ","); got != tt.want {
					t.Errorf("calls = %s, want %s", got, tt.want)
				}
			})
		})
	}
}

// protocol.md K34.
func TestRejoinOfCrashedMasterContinuesAfterARestart(t *testing.T) {
	for failing, calls := range map[string]struct{ before, after []string }{
		"prepare": {[]string{"recover crash"}, []string{"prepare", "rewind", "start"}},
		"start":   {[]string{"recover crash", "prepare", "rewind"}, []string{"start"}},
	} {
		t.Run("before "+failing, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := crashedMaster(t, 20, false, func(f *fake) { f.fails[failing] = errors.New("out of memory") })
				synctest.Sleep(time.Minute)
				h.wantCalls("first process", calls.before...)

				h.crash()
				h.pg.set(func() { clear(h.pg.fails) })
				h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot3" })
				h.start()
				defer h.stop()
				synctest.Sleep(time.Minute)
				h.wantCalls("second process", calls.after...)
			})
		})
	}
}

func TestRewindThatCannotLogInIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := crashedMaster(t, 20, false, func(f *fake) { f.fails["rewind"] = postgresql.ErrRewindNotConnected })
		defer h.stop()
		synctest.Sleep(time.Minute)
		h.pg.takeCalls()

		h.pg.set(func() { clear(h.pg.fails) })
		synctest.Sleep(time.Minute)
		h.wantCalls("the login works", "prepare", "rewind", "start")
	})
}

// protocol.md S12.
func TestMasterThatRunsInRecoveryIsUnhealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.pg.set(func() {
			h.pg.fails["promote"] = errors.New("PANIC")
			h.pg.dataDir.StandbySignal = true
			h.pg.sample.Primary = false
		})
		synctest.Sleep(10 * time.Second)
		if s := h.info().PostgresState; s.Healthy {
			t.Errorf("it reported %+v, want it to be unhealthy", s)
		}
	})
}
