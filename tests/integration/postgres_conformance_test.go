//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// TestConformance runs the same cases against PostgreSQL and against pgtest, its model in the simulator.
func TestConformance(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]func(*testing.T, func() *conformanceServer){
		"CrashRecovery":              conformCrashRecovery,
		"Promotion":                  conformPromotion,
		"TargetTimelineAfterCrash":   conformTargetTimelineAfterCrash,
		"PromotionOnEarlierTimeline": conformPromotionOnEarlierTimeline,
		"TargetTimelineLimitsStream": conformTargetTimelineLimitsStream,
		"ForeignHistoryFile":         conformForeignHistoryFile,
		"RemovedHistoryFile":         conformRemovedHistoryFile,
		"Restartpoints":              conformRestartpoints,
		"OverflowedSnapshot":         conformOverflowedSnapshot,
		"RestoreCommand":             conformRestoreCommand,
		"RestoreWAL":                 conformRestoreWAL,
		"PromotionWithoutArchive":    conformPromotionWithoutRestoreCommand,
		"Rewind":                     conformRewind,
	} {
		t.Run(name, func(t *testing.T) {
			t.Run("pgtest", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { run(t, simulatedServers(t)) })
			})
			t.Run("postgres", func(t *testing.T) { run(t, realServers(t)) })
		})
	}
}

// want checks the timeline and the rows of a running server.
func (s *conformanceServer) want(when string, timeline uint64, rows ...int64) {
	s.t.Helper()
	gotTimeline, gotRows := s.sample().TimelineID, s.rows()
	if gotTimeline != timeline || !slices.Equal(gotRows, rows) {
		s.t.Fatalf("%s: got timeline %d and rows %v, want %d and %v", when, gotTimeline, gotRows, timeline, rows)
	}
}

// wantState checks the state in pg_control.
func (s *conformanceServer) wantState(when string, want postgresql.ControlState) {
	s.t.Helper()
	if got := s.inspect().State; got != want {
		s.t.Fatalf("%s: got the state %q, want %q", when, got, want)
	}
}

// afterSwitchover returns a primary on timeline 2, and the former one, which has followed it there without a
// restartpoint. Row 1 is on the first timeline, and row 2 on the second.
func afterSwitchover(newServer func() *conformanceServer) (primary, standby *conformanceServer) {
	standby = newServer().initPrimary()
	primary = newServer().initStandby(standby)
	standby.stop()
	primary.promote()
	standby.start(following(primary))

	primary.switchWAL()
	primary.must(primary.insert(2))
	standby.catchUp(primary)
	standby.want("after the switchover", 2, 1, 2)
	return primary, standby
}

func conformCrashRecovery(t *testing.T, newServer func() *conformanceServer) {
	s := newServer().initPrimary()
	s.kill()
	s.wantState("after a crash", postgresql.InProduction)
	s.start(nil)
	s.want("after crash recovery", 1, 1)

	s.must(s.insert(2))
	s.kill()
	s.start(withoutSource("current"))
	s.awaitEndOfWAL()
	s.want("a crashed primary as a standby", 1, 1, 2)
	if err := s.insert(3); err == nil {
		t.Error("a standby has accepted a write")
	}

	s.kill()
	s.wantState("after a standby's crash", postgresql.InArchiveRecovery)
	if err := s.tryStart(nil); err == nil {
		t.Fatal("a standby's data has started as a primary")
	}
	s.start(withoutSource("current"))
	s.stop()
	s.wantState("after a standby's shutdown", postgresql.ShutDownInRecovery)
}

func conformPromotion(t *testing.T, newServer func() *conformanceServer) {
	former := newServer().initPrimary()
	s := newServer().initStandby(former)
	former.stop()
	former.wantState("after a shutdown", postgresql.ShutDown)
	s.await("the standby is at the end of its WAL", func() bool {
		sample := s.sample()
		return !sample.ReceiverUp && sample.AtEnd
	})
	end := s.sample().Position
	if checkpoint := former.inspect().Checkpoint; end < checkpoint {
		t.Errorf("the standby is at %s, want at least the shutdown checkpoint at %s", end, checkpoint)
	}

	s.promote()
	if history := s.sample().History; len(history) != 1 || history[0].TimelineID != 1 || history[0].SwitchPoint != end {
		t.Errorf("got the history %+v, want timeline 1 up to %s", history, end)
	}
	if s.inspect().StandbySignal {
		t.Error("standby.signal exists after the promotion")
	}

	s.must(s.insert(2))
	s.kill()
	s.start(withoutSource("current"))
	s.awaitEndOfWAL()
	s.want("after a crash that followed the promotion", 2, 1, 2)
}

func conformTargetTimelineAfterCrash(t *testing.T, newServer func() *conformanceServer) {
	_, s := afterSwitchover(newServer)
	for _, c := range []struct {
		target   string
		timeline uint64
		rows     []int64
	}{
		{"current", 1, []int64{1}},
		{"1", 1, []int64{1}},
		{"2", 2, []int64{1, 2}},
		{"latest", 2, []int64{1, 2}},
	} {
		s.kill()
		if got := s.inspect().LaterTimeline; got != 2 {
			t.Errorf("before a start with the target %s: got the later timeline %d, want 2", c.target, got)
		}
		s.start(withoutSource(c.target))
		s.awaitEndOfWAL()
		s.want("with the target "+c.target, c.timeline, c.rows...)
		if got, want := s.sample().AtEnd, c.timeline == 2; got != want {
			t.Errorf("with the target %s: got AtEnd %t, want %t", c.target, got, want)
		}
	}

	s.stop()
	s.start(withoutSource("current"))
	s.want("after a clean shutdown", 2, 1, 2)

	s.stop()
	if err := s.tryStart(withoutSource("3")); err == nil {
		t.Error("a standby has started with a target that has no history file")
	}
}

func conformPromotionOnEarlierTimeline(t *testing.T, newServer func() *conformanceServer) {
	_, s := afterSwitchover(newServer)
	s.kill()
	s.start(withoutSource("current"))
	s.must(s.postmaster.Reload(short(t), s.config(withoutSource("latest"))))
	s.await("the new target requires a restart", func() bool { return s.sample().PendingRestart })

	s.promote()
	s.want("after the promotion", 3, 1)
	if history := s.sample().History; len(history) != 1 {
		t.Errorf("got the history %+v, want only timeline 1", history)
	}
}

func conformTargetTimelineLimitsStream(t *testing.T, newServer func() *conformanceServer) {
	former := newServer().initPrimary()
	primary, s := newServer().initStandby(former), newServer().initStandby(former)
	s.stop()
	former.must(former.insert(2))
	former.stop()
	primary.promote()
	primary.must(primary.insert(3))

	recovery := following(primary)
	recovery.TargetTimeline = "current"
	s.start(recovery)
	switchPoint := primary.sample().History[0].SwitchPoint
	s.await("the standby is at the switch point", func() bool { return s.sample().Replayed >= switchPoint })
	s.promote()
	s.want("after the promotion", 3, 1, 2)
}

// withForeignHistoryFile returns a stopped standby that has the history file of a timeline that it can't follow.
func withForeignHistoryFile(t *testing.T, newServer func() *conformanceServer) *conformanceServer {
	former := newServer().initPrimary()
	primary, s := newServer().initStandby(former), newServer().initStandby(former)
	primary.catchUp(former)
	primary.promote()
	former.must(former.insert(2))
	s.catchUp(former)

	s.must(s.postmaster.Reload(short(t), s.config(following(primary))))
	s.await("the diverged standby has fetched the history file", func() bool { return s.hasHistoryFile(2) })
	s.want("with the history file", 1, 1, 2)

	s.stop()
	return s
}

func conformRemovedHistoryFile(t *testing.T, newServer func() *conformanceServer) {
	s := withForeignHistoryFile(t, newServer)
	s.start(withoutSource("latest"))
	s.promote()
	s.want("after the promotion", 2, 1, 2)
}

func conformForeignHistoryFile(t *testing.T, newServer func() *conformanceServer) {
	s := withForeignHistoryFile(t, newServer)
	if err := s.tryStart(withoutSource("2")); err == nil {
		t.Fatal("a standby has started with a target that forks before its minimum recovery point")
	}
	s.start(withoutSource("1"))
	s.promote()
	s.want("after the promotion", 3, 1, 2)
}

func conformRestartpoints(t *testing.T, newServer func() *conformanceServer) {
	primary, s := afterSwitchover(newServer)
	primary.checkpoint()
	s.catchUp(primary)
	if got := s.inspect().CheckpointTimeline; got != 1 {
		t.Errorf("before a restartpoint: got the checkpoint timeline %d, want 1", got)
	}

	s.checkpoint()
	primary.must(primary.insert(3))
	s.catchUp(primary)
	s.checkpoint()
	if got, want := s.inspect(), primary.inspect(); got.Checkpoint != want.Checkpoint || got.CheckpointTimeline != 2 {
		t.Errorf("got the restartpoint %s on timeline %d, want the primary's checkpoint %s on timeline 2",
			got.Checkpoint, got.CheckpointTimeline, want.Checkpoint)
	}

	s.kill()
	s.start(withoutSource("current"))
	s.want("after a crash that followed the restartpoint", 2, 1, 2, 3)
}

func conformOverflowedSnapshot(t *testing.T, newServer func() *conformanceServer) {
	primary := newServer().initPrimary()
	promoted, waiting := newServer().initStandby(primary), newServer().initStandby(primary)
	end := primary.overflowSnapshot()
	primary.checkpoint()
	for _, s := range []*conformanceServer{promoted, waiting} {
		s.catchUp(primary)
		s.checkpoint()
		s.kill()
	}

	primary.await("the WAL senders have exited", func() bool { return len(primary.sample().Standbys) == 0 })
	primary.must(primary.insert(2))
	position := primary.sample().Position
	for _, s := range []*conformanceServer{promoted, waiting} {
		s.must(s.postmaster.Start(short(t), s.config(following(primary)), false))
	}
	primary.await("both standbys have replayed the WAL", func() bool {
		rows := primary.sample().Standbys
		return len(rows) == 2 && min(rows[0].Replay, rows[1].Replay) >= position
	})
	if _, err := waiting.client.Sample(short(t)); err == nil {
		t.Fatal("a standby accepts connections without a complete snapshot")
	}
	waiting.await("its files show that the standby awaits a snapshot", func() bool {
		s, err := waiting.dataDir.SampleRecovery(short(t), nil)
		waiting.must(err)
		return s != nil && s.LoginsBlocked && s.ReceiverUp && s.TimelineID == 1 && s.Replayed >= position
	})

	promoted.promote()
	promoted.await("the promoted standby answers", func() bool {
		_, err := promoted.client.Sample(short(t))
		return err == nil
	})
	promoted.want("after the promotion", 2, 1, 2)

	end()
	waiting.must(waiting.postmaster.WaitReady(short(t)))
	waiting.want("after the transaction", 1, 1, 2)
}

// behindArchive returns a stopped standby that has row 1, and the settings with which it reads its primary's archive.
// That has rows 2 and 3, but not row 4.
func behindArchive(
	newServer func() *conformanceServer,
) (primary, standby *conformanceServer, fromArchive *conf.Recovery) {
	primary = newServer()
	primary.parameters["archive_mode"] = "on"
	primary.parameters["archive_command"] = fmt.Sprintf("cp %%p %[1]s/new && mv %[1]s/new %[1]s/%%f", primary.archive)
	standby = newServer().initStandby(primary.initPrimary())
	standby.stop()

	for _, row := range []int64{2, 3} {
		primary.must(primary.insert(row))
		primary.switchWAL()
	}
	primary.must(primary.insert(4))

	fromArchive = withoutSource("latest")
	fromArchive.RestoreCommand = "cp " + primary.archive + "/%f %p"
	return primary, standby, fromArchive
}

func conformRestoreCommand(t *testing.T, newServer func() *conformanceServer) {
	primary, s, fromArchive := behindArchive(newServer)
	s.start(fromArchive)
	s.await("the archive is restored", func() bool { return len(s.rows()) >= 3 })
	s.awaitEndOfWAL()
	s.want("at the end of the archive", 1, 1, 2, 3)

	s.kill()
	s.start(withoutSource("latest"))
	s.awaitEndOfWAL()
	s.want("with the restored files alone", 1, 1, 2, 3)

	s.stop()
	primary.switchWAL()
	primary.must(primary.insert(5))
	primary.switchWAL()
	s.start(fromArchive)
	s.promote()
	s.want("after the promotion", 2, 1, 2, 3, 4, 5)
}

// A standby installs and replays the segments that the keeper offers while it runs.
func conformRestoreWAL(t *testing.T, newServer func() *conformanceServer) {
	_, s, fromArchive := behindArchive(newServer)
	recovery := withoutSource("latest")
	recovery.InstallsFetchedWAL = true
	s.start(recovery)
	s.awaitEndOfWAL()
	end := s.sample()
	fetched, err := s.dataDir.FetchWAL(short(t), postgresql.MissingWAL{
		Command: fromArchive.RestoreCommand, SegmentSize: end.SegmentSize, Timeline: end.TimelineID, Position: end.Position,
	})
	if fetched.Segments != 2 || fetched.End <= end.Position || err != nil {
		t.Fatalf("got %+v and the error %v, want 2 segments that end after %s", fetched, err, end.Position)
	}
	s.await("the segments are replayed", func() bool { return s.sample().Replayed >= fetched.End })
	s.must(s.dataDir.WithdrawWAL())

	s.kill()
	s.start(withoutSource("latest"))
	s.promote()
	s.want("after the promotion", 2, 1, 2, 3)
}

func conformPromotionWithoutRestoreCommand(t *testing.T, newServer func() *conformanceServer) {
	_, s, _ := behindArchive(newServer)
	s.start(withoutSource("latest"))
	s.promote()
	s.want("after the promotion", 2, 1)
}

func conformRewind(t *testing.T, newServer func() *conformanceServer) {
	former := newServer().initPrimary()
	primary, behind := newServer().initStandby(former), newServer().initStandby(former)
	behind.stop()
	former.must(former.insert(2))
	primary.catchUp(former)
	primary.promote()
	primary.must(primary.insert(4))
	former.must(former.insert(3))
	former.must(former.client.CreateSlot(short(t), "slot"))
	former.kill()

	for _, s := range []*conformanceServer{former, behind} {
		s.must(s.dataDir.PrepareRewind(short(t), primary.source()))
		s.must(s.dataDir.Rewind(short(t), primary.source(), func(string) {}))
		s.start(following(primary))
		s.catchUp(primary)
		s.want("after the rewind", 2, 1, 2, 4)
	}
	if slots, err := former.client.Slots(short(t)); err != nil || len(slots) > 0 {
		t.Errorf("got the slots %v and the error %v after the rewind, want none", slots, err)
	}
}
