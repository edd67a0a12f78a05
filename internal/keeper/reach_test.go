package keeper

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
)

// recordReach plays the sentinel that records how far db1 had come under a master;
// "" as it was recorded before the master was named.
func (b *bench) recordReach(master string, r cluster.Replayed) {
	b.t.Helper()
	value := store.Encode(cluster.ReplayedRecord{ClusterUID: "cluster1", Master: master, DBs: map[string]cluster.Replayed{"db1": r}})
	if _, err := b.client.Commit(context.Background(), nil, []store.Op{{Key: b.client.ExtKey(cluster.ExtReplayed), Value: value}}); err != nil {
		b.t.Fatal(err)
	}
}

// reached is what the keeper has noted.
func (b *bench) reached() (r state.Reached) {
	b.t.Helper()
	if err := json.Unmarshal([]byte(b.file("reachedstate")), &r); err != nil {
		b.t.Fatal(err)
	}
	return r
}

func TestAMasterThatLostWALIsNotStarted(t *testing.T) {
	for name, tt := range map[string]struct {
		restored wal.LSN // the position that its disk is restored at
		files    bool
		attested wal.LSN // what its standbys have of its WAL
		master   string  // of whom they have it, "" unless that was recorded
		want     []string
	}{
		"nothing lost":                            {restored: 20, want: []string{"start", "reload"}},
		"its disk was restored":                   {restored: 19},
		"its disk was restored, with our files":   {restored: 19, files: true},
		"only its standbys know":                  {restored: 20, files: true, attested: 21, master: "db1"},
		"an older sentinel recorded that":         {restored: 20, files: true, attested: 21},
		"they had more of the master before":      {restored: 20, files: true, attested: 21, master: "db2", want: []string{"start", "reload"}},
		"the data that was left is the same size": {restored: 20, files: true, want: []string{"start", "reload"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := running(t, nil)
				defer b.stop()
				settle(10 * time.Second)
				b.pg.took()
				if tt.files {
					b.crash()
					b.recordReach(tt.master, cluster.Replayed{Position: 20, Attested: tt.attested})
					delete(b.files.m, "reachedstate")
				}
				b.pg.kill()
				b.pg.set(func() { b.pg.sample.Position = tt.restored })
				if tt.files {
					b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
					b.start()
				}
				settle(50 * time.Second)
				b.wantCalls(name, tt.want...)
				if why := b.info().Refuses; (why != nil) != (tt.want == nil) {
					t.Errorf("refused because of %q, want a refusal: %t", why, tt.want == nil)
				}
			})
		})
	}
}

// The disk of a master is of before its promotion. It would be promoted to the
// same timeline again.
func TestAMasterOfBeforeItsPromotionIsNotStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, true)
		defer b.stop()
		b.elect()
		settle(10 * time.Second)
		b.pg.took()
		b.pg.set(func() { b.pg.look.StandbySignal, b.pg.sample.Primary, b.pg.sample.Position = true, false, 90 })
		b.pg.kill()
		settle(time.Minute)
		b.wantCalls("its disk was restored")
	})
}

func TestAMasterThatIsReplacedWhileItsWALIsReadIsNotStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		settle(10 * time.Second)
		asPrimary := func() (n int) {
			b.pg.set(func() {
				for _, recovered := range b.pg.recovered {
					if !recovered {
						n++
					}
				}
			})
			return n
		}
		before := asPrimary()
		b.pg.set(func() {
			b.pg.reading = func() {
				b.edit(func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "db2" })
			}
		})
		b.pg.kill()
		settle(time.Minute)
		if n := asPrimary() - before; n != 0 {
			t.Errorf("the replaced master was started as a primary %d times", n)
		}
	})
}

func TestAStandbyThatLostWALSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, true)
		defer b.stop()
		settle(10 * time.Second)
		if got := b.reached(); got.DB != "db1" || got.Position != 100 {
			t.Fatalf("noted %+v, want db1 at 100", got)
		}
		b.pg.kill()
		b.pg.set(func() { b.pg.sample.Position = 40 })
		settle(time.Second)
		for _, what := range []string{"after the start", "after another start"} {
			if s := b.info().PostgresState; !s.Healthy || s.LostWAL != 100 || s.ReplayPos != 40 {
				t.Errorf("%s it reported %+v, want position 40 and that 100 is lost", what, s)
			}
			settle(10 * time.Second)
			b.pg.kill()
			settle(time.Second)
		}
		b.recordReach("", cluster.Replayed{Position: 40, LostFrom: 100, Losses: 1})
		settle(20 * time.Second)
		if s := b.info().PostgresState; s.LostWAL != 0 {
			t.Errorf("once the cluster knows it still reported %+v", s)
		}
	})
}

// While the route is cut the keeper notes nothing. Told once more after a start, a loss
// that is recorded would count as another one.
func TestALossThatIsRecordedIsNotToldAfterAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, true)
		defer b.stop()
		settle(10 * time.Second)
		b.pg.kill()
		b.pg.set(func() { b.pg.sample.Position = 40 })
		settle(time.Second)
		b.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" })
		b.recordReach("", cluster.Replayed{Position: 40, LostFrom: 100, Losses: 1})
		b.pg.kill()
		settle(time.Second)
		if s := b.info().PostgresState; !s.Healthy || s.LostWAL != 0 {
			t.Errorf("it reported %+v, want no loss", s)
		}
	})
}

// A check that was wrong once must not keep a master down for ever.
func TestALossThatIsNoneIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		settle(10 * time.Second)
		b.crash()
		b.pg.kill()
		r := b.reached()
		r.Lost = r.Position
		if err := b.files.Save("reachedstate", store.Encode(r)); err != nil {
			t.Fatal(err)
		}
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		b.start()
		settle(10 * time.Second)
		if s := b.info().PostgresState; !s.Healthy || s.LostWAL != 0 || b.reached().Lost != 0 {
			t.Errorf("reported %+v, noted %+v", s, b.reached())
		}
	})
}

func TestAStalledDiskDoesNotSilenceTheKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		settle(10 * time.Second)
		stalled := make(chan struct{})
		b.files.mu.Lock()
		b.files.stalled = stalled
		b.files.mu.Unlock()
		for _, position := range []wal.LSN{30, 40, 50} {
			b.pg.set(func() { b.pg.sample.Position = position })
			settle(20 * time.Second)
			if s := b.info().PostgresState; s.XLogPos != position {
				t.Errorf("reported position %d while the disk stalls, want %d", s.XLogPos, position)
			}
		}
		close(stalled)
		settle(10 * time.Second)
		if got := b.reached(); got.Position != 50 {
			t.Errorf("noted %+v once the disk works, want position 50", got)
		}
	})
}

// Another db is elected once PostgreSQL could not be started twice. A disk that doesn't even
// take the keeper's notes is the same, whichever note it is.
func TestAFullDiskCountsAsAStartThatFailed(t *testing.T) {
	for name, lost := range map[string]bool{"a note of who may log in": false, "a note of lost WAL": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := elected(t, true)
				defer b.stop()
				b.elect()
				settle(10 * time.Second)
				if lost {
					if err := b.keeper.stored.Update(func(s *state.State) { s.Reached.Lost = 1 }); err != nil {
						t.Fatal(err)
					}
					b.recordReach("", cluster.Replayed{Losses: 1})
				}
				b.files.set(func() { b.files.full = true })
				b.pg.took()
				b.pg.kill()
				settle(3 * time.Second)
				if got := b.info().PostgresState.StartFailures; got < cluster.MaxStartFailures {
					t.Errorf("%d starts are told to have failed, and %d have another db elected; the instance was told %q", got, cluster.MaxStartFailures, b.pg.took())
				}
				b.files.set(func() { b.files.full = false })
			})
		})
	}
}

// It has nothing new to note.
func TestAKeeperStartsOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		b.crash()
		b.files.set(func() { b.files.full = true })
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		b.start()
		defer b.stop()
		settle(10 * time.Second)
		if i := b.info(); i.BootUUID != "boot2" || !i.PostgresState.Healthy {
			t.Errorf("published %+v with %+v", i, i.PostgresState)
		}
	})
}
