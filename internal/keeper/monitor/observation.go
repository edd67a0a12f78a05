package monitor

import (
	"iter"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Observation is what a Monitor knows about the instance. Its slices, maps and pointers must not be
// modified.
type Observation struct {
	Report Report
	// SyncList is the list of standbys for which this primary's commits wait.
	SyncList conf.SyncList
	// Unverified lists the standbys in whose name an impostor may have confirmed commits, and that
	// have not been proven to be in sync since. See syncTracker.
	Unverified []string
	// Progress increases when a recovery advances for which the keeper waits.
	Progress uint64

	probed probeResult
}

// Login returns why new logins to the running instance fail. Only repeated probes establish a fatal failure.
func (o Observation) Login() cluster.Login {
	r := o.Report
	switch {
	case !r.DataDir.Running:
		return cluster.Login{}
	case r.Login.IsRefused():
		return r.Login
	case o.probed.pid == r.DataDir.PID && (r.Sample != nil || o.probed.login.IsFatal()):
		return o.probed.login
	}
	return cluster.Login{}
}

// Report is the result of one Refresh. Standbys are identified by their DB UIDs.
type Report struct {
	Began, At mono.Time // when the refresh began and ended
	// DBUID and Generation are those of the data directory when the refresh began.
	DBUID      string
	Generation int64

	DataDir postgresql.DataDirStatus
	// Sample is nil if the instance is not running or doesn't respond, unless it awaits a snapshot.
	Sample *postgresql.Sample
	// Login is why there is no Sample, if the server has ended the keeper's login.
	Login cluster.Login
	// Recovered reports whether the instance has replayed the WAL that it had at startup.
	Recovered bool
	WALEnd    WALEnd

	// InSync lists the standbys that have every acknowledged commit.
	InSync []string
	// Disconnected lists the followers that have no WAL sender.
	Disconnected []string
	// Flushed is the flush position that each follower has last reported.
	Flushed map[string]wal.LSN
	// Stages has the stages of the WAL that have work or have stalled.
	Stages cluster.Stages
	// AdvancedAt is when recovery last got further than before; zero if it never has.
	AdvancedAt mono.Time
	// LimitsTooLow reports that replay has paused because the primary has a higher max_connections or the like.
	LimitsTooLow bool
	// ArchiveIncident is the latest one, or zero.
	ArchiveIncident ArchiveIncident

	impostors []postgresql.ReplicationRow
}

// WALEnd is the known end of the instance's WAL.
type WALEnd struct {
	Timeline uint64
	Position wal.LSN
	History  []cluster.TimelineHistory
	// Exact reports whether the WAL ends exactly there, which is known only for a standby that has no
	// source of WAL. Otherwise Position is a lower bound.
	Exact bool
}

// walEndOf returns the end of the WAL according to a sample and to what was known before.
func walEndOf(s *postgresql.Sample, previous WALEnd) WALEnd {
	end := WALEnd{Timeline: s.TimelineID, Position: s.Position, History: s.History}

	conninfo, isSet := s.FileParameters["primary_conninfo"]
	hasNoSource := isSet && conninfo == "" && s.FileParameters[conf.RestoreCommand] == ""
	isIsolated := hasNoSource && !s.Primary && !s.ReceiverUp
	stillExact := previous.Exact && previous.Timeline == end.Timeline && previous.Position == end.Position
	end.Exact = isIsolated && (s.AtEnd || stillExact)
	return end
}

func (r Report) isPrimary() bool { return r.Sample != nil && r.Sample.Primary }

func (r Report) isStandby() bool { return r.Sample != nil && !r.Sample.Primary }

// standbys yields the rows of a primary's WAL senders that hold one of stolon's slots, by DB UID.
func (r Report) standbys() iter.Seq2[string, postgresql.ReplicationRow] {
	return func(yield func(string, postgresql.ReplicationRow) bool) {
		if !r.isPrimary() {
			return
		}
		for _, row := range r.Sample.Standbys {
			if uid, ours := conf.DBUID(row.Slot); ours && !yield(uid, row) {
				return
			}
		}
	}
}

// Joined returns the standbys that stream the primary's current timeline. A standby on an earlier
// timeline is sent nothing beyond the switch point, and one that has diverged reports a position
// that was never sent to it.
func (r Report) Joined() []string {
	var switchPoint wal.LSN
	if n := len(r.Sample.History); n > 0 {
		switchPoint = r.Sample.History[n-1].SwitchPoint
	}
	joined := []string{}
	for uid, row := range r.standbys() {
		if row.Sent > switchPoint && row.Flush <= row.Sent {
			joined = append(joined, uid)
		}
	}
	slices.Sort(joined)
	return joined
}

// Replayed returns the replay position that each standby reports. If one later reports less, it was
// replaced by a clone that uses its slot and name.
func (r Report) Replayed() map[string]wal.LSN {
	positions := map[string]wal.LSN{}
	for uid, row := range r.standbys() {
		if row.Replay != 0 {
			positions[uid] = row.Replay
		}
	}
	return positions
}

// Delays returns the standbys' replication lag, rounded to 100 ms. It omits standbys without lag.
func (r Report) Delays() map[string]cluster.Delay {
	const precision = 100 * time.Millisecond
	delays := map[string]cluster.Delay{}
	for uid, row := range r.standbys() {
		delay := cluster.Delay{Flush: row.FlushDelay.Round(precision), Replay: row.ReplayDelay.Round(precision)}
		if delay != (cluster.Delay{}) {
			delays[uid] = delay
		}
	}
	return delays
}

// connectionLost returns a channel that is closed when a standby loses its upstream, or a primary one
// of its standbys. It is nil if there is no such connection.
func (r Report) connectionLost() <-chan struct{} {
	switch {
	case r.isPrimary():
		return r.Sample.SenderExited
	case r.isStandby() && r.Sample.ReceiverUp:
		return r.Sample.ReceiverExited
	}
	return nil
}

// differsFrom reports whether two reports differ in anything but WAL positions.
func (r Report) differsFrom(other Report) bool {
	if r.summary() != other.summary() {
		return true
	}
	if r.Sample == nil {
		return false
	}
	return !slices.Equal(r.InSync, other.InSync) ||
		!slices.Equal(r.Disconnected, other.Disconnected) ||
		!slices.Equal(r.Joined(), other.Joined())
}

// reportSummary is the comparable part of what differsFrom compares.
type reportSummary struct {
	pid, impostors                      int
	running, sampled, limitsTooLow      bool
	login                               cluster.Login
	primary, receiverUp, pendingRestart bool
	awaitsSnapshot                      bool
	timeline                            uint64
}

func (r Report) summary() reportSummary {
	s := reportSummary{pid: r.DataDir.PID, running: r.DataDir.Running, login: r.Login, limitsTooLow: r.LimitsTooLow}
	if r.Sample != nil {
		s.sampled = true
		s.awaitsSnapshot = r.Sample.AwaitsSnapshot
		s.primary = r.Sample.Primary
		s.receiverUp = r.Sample.ReceiverUp
		s.pendingRestart = r.Sample.PendingRestart
		s.timeline = r.Sample.TimelineID
		s.impostors = len(r.impostors)
	}
	return s
}
