package cluster

import (
	"slices"

	"stolon/internal/postgresql/wal"
)

// This file answers the questions about replication that sentinels, proxies, keepers and stolonctl have in common, so
// that they can't disagree. Both ends of a replication connection report on it, each at its own moment: the standby's
// keeper on the WAL receiver, and the master's keeper on the WAL sender.

// IsAbout reports whether s, which may be nil, describes the data of db. A keeper that gets a new DB keeps reporting
// its previous one for a while, and those positions say nothing about the new DB.
func (s *PostgresState) IsAbout(db *DB) bool { return s != nil && s.UID == db.UID }

// ReportAbout returns what the heartbeat says about db, or nil if it describes another DB or none.
func (k KeeperInfo) ReportAbout(db *DB) *PostgresState {
	if !k.PostgresState.IsAbout(db) {
		return nil
	}
	return k.PostgresState
}

// ReportAbout returns what the DB's keeper has last published about it, or nil.
func (v View) ReportAbout(db *DB) *PostgresState { return v.Keepers[db.Spec.KeeperUID].ReportAbout(db) }

// Service returns whether the DB serves, according to its keeper's last heartbeat.
func (v View) Service(db *DB) Service { return Assess(v.Keepers[db.Spec.KeeperUID], db) }

// PresumesStreaming reports whether the standby db counts as streaming by its own keeper's heartbeat. A keeper of 0.17
// doesn't report its WAL receiver, so its standby always counts as streaming, and so does one without a heartbeat. A
// caller that needs proof reads PostgresState.ReceiverUp instead.
func (k KeeperInfo) PresumesStreaming(db *DB) bool {
	if !k.Protocol.IsExtended() {
		return true
	}
	report := k.ReportAbout(db)
	return report != nil && report.ReceiverUp
}

// LacksSenderFor reports whether the master, whose report this is, has no WAL sender for the standby. The master
// notices that also if the standby has died together with its keeper, whose last heartbeat still says that it streams.
func (s *PostgresState) LacksSenderFor(standbyUID string) bool {
	return slices.Contains(s.NoSender, standbyUID)
}

// FlushLagOf returns how many bytes of the master's WAL the standby has not flushed. s is the master's report, and
// flushed is the position in the standby's own report. That report may be older than the master's, and would then
// overstate the lag, so the position that the master has seen counts too.
func (s *PostgresState) FlushLagOf(standbyUID string, flushed wal.LSN) uint64 {
	return wal.Lag(max(flushed, s.FlushPositions[standbyUID]), s.XLogPos)
}

// ReplayPositionOf returns how far the standby has replayed. s is the master's report, and replayed is the position in
// the standby's own report. As in FlushLagOf, the later of the two observations counts.
func (s *PostgresState) ReplayPositionOf(standbyUID string, replayed wal.LSN) wal.LSN {
	return max(replayed, s.ReplayPositions[standbyUID])
}

// IsAheadOf reports whether the recorded status has a later timeline than the report, or a later position on the same.
func (s DBStatus) IsAheadOf(report *PostgresState) bool {
	if s.TimelineID != report.TimelineID {
		return s.TimelineID > report.TimelineID
	}
	return s.XLogPos > report.XLogPos
}

// Follows reports whether the DB's spec names the other DB as its upstream.
func (db *DB) Follows(upstreamUID string) bool {
	return db.Spec.FollowConfig != nil && db.Spec.FollowConfig.DBUID == upstreamUID
}

// Lists reports whether the DB's spec has the standby among its synchronous standbys, for which its commits must wait.
func (db *DB) Lists(standbyUID string) bool {
	return slices.Contains(db.Spec.SynchronousStandbys, standbyUID)
}

// KnowsInSync reports whether the DB's status records that the standby has every acknowledged commit. The standby can
// be elected for that only while the DB also Lists it (protocol.md S8).
func (db *DB) KnowsInSync(standbyUID string) bool {
	return slices.Contains(db.Status.SynchronousStandbys, standbyUID)
}
