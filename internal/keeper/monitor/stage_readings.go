package monitor

import (
	"cmp"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// maxPartialRecord is the largest backlog, in bytes, that an incomplete record explains. A standby can't replay a
// record until its end has arrived, so a replay that waits for WAL with such a backlog is not stalled.
const maxPartialRecord = 1 << 20

// A stageReading is what one sample shows of a stage.
type stageReading struct {
	stage     cluster.Stage // without State and Rate
	senderPID int           // of a StageFlush
	busy      bool          // the stage has work
	position  uint64        // in bytes; it changes when the stage advances
	isAwaited bool          // the stage is the StageFlush of a synchronous standby, and a commit is waiting
	isUnsent  bool          // the stage is a StageFlush, and its standby has flushed all that was sent
}

func (r stageReading) id() stageID { return stageID{kind: r.stage.Kind, senderPID: r.senderPID} }

// stageReadings returns the stages that the instance has in its role, in the order in which WAL passes them.
func stageReadings(s *postgresql.Sample, commitWait time.Duration) []stageReading {
	if !s.Primary {
		all := []stageReading{receiveStage(s), replayStage(s)}
		if s.ArchiveMode == "always" {
			all = append(all, archiveStage(s))
		}
		return all
	}

	all := []stageReading{commitStage(s, commitWait)}
	for _, row := range s.Standbys {
		if uid, ours := conf.DBUID(row.Slot); ours && row.ApplicationName == conf.ApplicationName(uid) {
			all = append(all, flushStage(s, uid, row))
		}
	}
	return append(all, archiveStage(s))
}

// commitStage is busy if a commit waits, or would wait if a client made one.
func commitStage(s *postgresql.Sample, commitWait time.Duration) stageReading {
	r := stageReading{stage: cluster.Stage{Kind: cluster.StageCommit, Idle: commitWait}, position: uint64(s.Position)}
	slowest, confirmed := slowestSyncStandby(s, flushPosition)

	// A session may have chosen remote_apply for itself, which the configuration doesn't show. But if a commit waits
	// although the standbys have flushed all WAL, it can only be waiting for their replay.
	sessionAwaitsReplay := commitWait > 0 && confirmed == s.Position
	if s.CommitsAwaitReplay() || sessionAwaitsReplay {
		replaying, replayed := slowestSyncStandby(s, replayPosition)
		if replayed < confirmed {
			slowest, confirmed = replaying, replayed
			r.stage.AwaitsReplay = true
		}
	}

	switch {
	case s.Wraparound:
		r.stage.Cause = cluster.Wraparound
		r.position = 0 // other WAL is still written, but that is no progress for the commits
	case confirmed < s.Position || commitWait > 0:
		r.stage.Cause = cluster.WaitsForStandby
		r.stage.DB = slowest
		r.stage.AwaitsCheckpointer = s.CommitsAwaitCheckpointer()
		r.position = uint64(confirmed)
		if confirmed != 0 {
			r.stage.Backlog = wal.Lag(confirmed, s.Position)
		}
	case s.AwaitsDisk:
		r.stage.Cause = cluster.WaitsForDisk
	}
	r.busy = r.stage.Cause != ""
	return r
}

// A standbyPosition selects one of the positions that a standby reports to its primary.
type standbyPosition func(postgresql.ReplicationRow) wal.LSN

func flushPosition(row postgresql.ReplicationRow) wal.LSN  { return row.Flush }
func replayPosition(row postgresql.ReplicationRow) wal.LSN { return row.Replay }

// awaitedPosition selects the position for which the primary's commits wait.
func awaitedPosition(s *postgresql.Sample) standbyPosition {
	if s.CommitsAwaitReplay() {
		return replayPosition
	}
	return flushPosition
}

// acknowledgedPosition returns Followers.Acknowledged.
func acknowledgedPosition(s *postgresql.Sample) wal.LSN {
	_, acknowledged := slowestSyncStandby(s, awaitedPosition(s))
	return acknowledged
}

// slowestSyncStandby returns the position that the primary and all synchronous standbys have reached, and the DB that
// limits it, if any. The position is 0 if a standby is not connected.
func slowestSyncStandby(s *postgresql.Sample, position standbyPosition) (dbUID string, confirmed wal.LSN) {
	confirmed = s.Position
	names, _ := conf.ParseSyncNames(s.SyncNames) // PostgreSQL has accepted it
	for _, name := range names {
		var reached wal.LSN
		for _, row := range s.Standbys {
			if row.ApplicationName == name && row.State == "streaming" {
				reached = max(reached, position(row))
			}
		}
		if reached < confirmed {
			dbUID, _ = conf.DBUID(name)
			confirmed = reached
		}
	}
	return dbUID, confirmed
}

// flushStage is busy while the standby has not flushed all of the primary's WAL.
func flushStage(s *postgresql.Sample, dbUID string, row postgresql.ReplicationRow) stageReading {
	stage := cluster.Stage{Kind: cluster.StageFlush, DB: dbUID, Backlog: wal.Lag(row.Flush, s.Position)}
	if row.AwaitsLWLock {
		stage.Cause = cluster.WaitsForLock
	}
	return stageReading{
		stage:     stage,
		senderPID: row.PID,
		busy:      row.Flush < s.Position,
		position:  uint64(row.Flush),
		isAwaited: row.SyncState == "sync" && s.CommitWait > 0,
		isUnsent:  row.Sent <= row.Flush,
	}
}

// receiveStage is busy while the standby should be streaming and isn't, or waits for restore_command. The backlog of
// this stage is unknown.
func receiveStage(s *postgresql.Sample) stageReading {
	expectsWAL := s.FileParameters["primary_conninfo"] != "" || s.ReplayWait == cluster.WaitsForCommand
	waits := expectsWAL && !s.ReceiverUp
	stage := cluster.Stage{Kind: cluster.StageReceive, Cause: cluster.WaitsForUpstream}
	if waits {
		// PostgreSQL starts a WAL receiver only when replay asks for more WAL. So if replay waits for something else, that
		// is also why the standby doesn't stream.
		stage.Cause = cmp.Or(s.ReplayWait, stage.Cause)
		stage.Command = s.ReplayCommand
	}
	hangs := s.ReceiverSilent || s.ReceiverBlocked
	return stageReading{stage: stage, busy: waits || hangs, position: uint64(s.Position)}
}

// replayStage is busy while the standby has WAL that it could replay.
func replayStage(s *postgresql.Sample) stageReading {
	backlog := wal.Lag(s.Replayed, s.Position)
	awaitsRestOfRecord := s.AwaitsWAL && !s.ReplayBlocked && backlog <= maxPartialRecord
	return stageReading{
		stage:    cluster.Stage{Kind: cluster.StageReplay, Backlog: backlog, Cause: s.ReplayWait, Command: s.ReplayCommand},
		busy:     backlog > 0 && !awaitsRestOfRecord,
		position: uint64(s.Replayed),
	}
}

// archiveStage is busy while archiving is on and a file waits for it.
func archiveStage(s *postgresql.Sample) stageReading {
	stage := cluster.Stage{
		Kind:    cluster.StageArchive,
		Backlog: uint64(s.Unarchived) * s.SegmentSize,
		Idle:    s.ArchiveWait,
		Cause:   cluster.WaitsForCommand,
		Command: conf.ArchiveCommand,
	}
	if s.FileParameters["archive_library"] != "" {
		stage.Command = "archive_library"
	}
	if s.ArchivingFails {
		stage.Cause = cluster.CommandFails
	}
	busy := s.Unarchived > 0 && s.ArchiveMode != "off"
	return stageReading{stage: stage, busy: busy, position: s.Archived * s.SegmentSize}
}
