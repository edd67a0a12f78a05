package postgresql

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// Observation is everything that a keeper has observed of its instance. The keeper's monitor produces it. The keeper
// decides its steps, renders configurations and builds its report (cluster.PostgresState) from an Observation.
//
// It has three layers. DataDirStatus comes from the files and the process table, and is always set. Sample comes from
// queries, and is set only if HasSample is true. The remaining fields are what the monitor concludes from these two and
// from earlier observations.
//
// Standbys are identified by their DB UIDs. The slices and maps are never modified.
type Observation struct {
	Began, At mono.Time // when the inspection began and ended
	// DBUID and Generation are those of the data directory when the inspection began. They may differ from the DB and the
	// generation that the cluster data assigns by now.
	DBUID      string
	Generation int64

	DataDirStatus

	// Queried reports that the instance has answered the keeper's queries. It implies HasSample, but not the reverse: a
	// standby with LoginsBlocked is sampled from its files.
	Queried bool
	// Sample is zero unless HasSample is true.
	Sample

	// The next four fields say why the queries of a running instance have failed. They are zero if Queried is true.

	// SampleTimedOut reports that the instance has not answered within the request timeout.
	SampleTimedOut bool
	// SampleAwaitsLock reports that the keeper has given up, because a standby's replay has locked a system catalog.
	SampleAwaitsLock bool
	// StandbyHangs reports that the queries have failed with ErrStandbyHangs, and that no locked system catalog explains
	// that.
	StandbyHangs bool
	// SampleLogin is the failure of the keeper's login, if the server has refused it.
	SampleLogin cluster.Login

	// ProbeLogin is the result that repeated test logins to the same Incarnation have established. Use the method Login,
	// which combines it with SampleLogin.
	ProbeLogin cluster.Login

	// Recovered reports whether the instance has replayed the WAL that it had when its Incarnation began. Once true, it
	// stays true for that Incarnation. Before that, a low replay position doesn't show a loss of WAL.
	Recovered bool
	// AdvancedAt is when recovery last got further than before; zero if it never has.
	AdvancedAt mono.Time
	// ReplayedAt is when a sample first showed the present TimelineID and Replayed of this Incarnation. It is At unless
	// Queried is true.
	ReplayedAt mono.Time
	// Progress increases whenever a recovery that the keeper waits for advances. It never decreases while the keeper runs.
	Progress uint64
	// LacksWAL reports that a standby has waited for some seconds for WAL without which it can't become consistent. It is
	// false whenever there is a sample.
	LacksWAL bool
	// ReplayStuck reports that a standby's replay has stopped before the end of its WAL, and that the keeper has no
	// session with which to unblock it. The cause is a locked system catalog, or StandbyHangs. Only a restart helps then
	// (protocol.md K21).
	ReplayStuck bool
	// LimitsTooLow reports that replay has paused because the primary has a higher max_connections or the like.
	// PostgreSQL 13 exits instead (RecoveryRequiresIntParameter in xlogrecovery.c).
	LimitsTooLow bool
	// WALEnd is the last known end of the WAL. Unlike the Sample, it remains when the instance stops.
	WALEnd WALEnd
	// Stages has the stages of the WAL that have work or have stalled. It is nil without a sample.
	Stages cluster.Stages
	// Upstream is zero unless the instance follows an external primary, and there is a sample.
	Upstream cluster.Upstream

	Followers

	// Slots and StandbyMinimums are queried only when the keeper decides a step, and are nil if they are unknown.
	// StandbyMinimums holds the parameter values that the data requires to start as a standby.
	Slots           []Slot
	StandbyMinimums map[string]int
}

// Followers is what a primary knows about its standbys.
type Followers struct {
	// Joined lists the standbys that stream the primary's current timeline, and that have at least once during their
	// connection replayed all WAL of that timeline that they were sent. After a promotion, a standby may confirm commits
	// only once its timeline is known to be the primary's, and this is one proof of that (protocol.md K5).
	Joined []string
	// InSync lists the standbys that have every acknowledged commit (protocol.md K8). It is empty while the list of
	// synchronous standbys changes. It is published as cluster.PostgresState.SynchronousStandbys, which is 0.17's name.
	InSync []string
	// Confirmed is the position up to which the primary and all its synchronous standbys have flushed the WAL, or 0 if
	// one of them is not connected. It never exceeds Sample.Position.
	Confirmed wal.LSN
	// UnconfirmedSince is since when Confirmed has not advanced, although a synchronous standby lacks WAL or is not
	// connected. Otherwise it is zero. It remains while the primary doesn't answer.
	UnconfirmedSince mono.Time
	// Acknowledged is the position up to which clients' commits return. It equals Confirmed, unless CommitsAwaitReplay
	// is true: it is then the position that all synchronous standbys have replayed.
	Acknowledged wal.LSN
	// NoSender lists the followers that have no WAL sender. Just after a start it omits those that have yet to connect.
	NoSender []string
	// Behind lists the followers of a synchronous primary that are not known to confirm WAL within cluster.MaxJoinDelay.
	Behind []string
	// Impostors are the WAL senders that have a standby's application name but not its slot. PostgreSQL would accept
	// their confirmations in place of the standby's.
	Impostors []ReplicationRow
	// Unverified lists the standbys that may lack commits which were confirmed in their names, and that have not been
	// proven to be in sync since. None of them is InSync. The list remains when the instance stops.
	Unverified []string
	// FlushPositions and ReplayPositions are the positions that each standby has last reported. FlushPositions also has
	// the standbys that have disconnected since. A standby that later reports a lower position has been replaced by a
	// clone that uses its slot and name.
	FlushPositions, ReplayPositions map[string]wal.LSN
	// Delays has the replication lag of the standbys that have one.
	Delays map[string]cluster.Delay
	// Latencies has the standbys that have lately had enough WAL to confirm for a measurement.
	Latencies map[string]cluster.Latency
}

// WALEnd is the known end of the WAL in a data directory.
type WALEnd struct {
	Timeline uint64
	Position wal.LSN
	History  []cluster.TimelineHistory // oldest first
	// SegmentSize is in bytes, or 0 if nothing is known.
	SegmentSize uint64
	// Exact reports whether the WAL ends exactly there, which is known after the data has run as a standby without a
	// source of WAL, or from the files of a crashed primary. Otherwise Position is a lower bound.
	Exact bool
}

// HasSample reports whether Sample is valid: the instance has answered, or it is a standby that accepts no connections
// but can be promoted.
func (o Observation) HasSample() bool { return o.Queried || o.LoginsBlocked }

// ReplayMayBeStuck reports whether a standby has a WAL segment open for replay, while it has no WAL receiver and a
// locked catalog blocks the keeper's queries. Only the I/O of its startup process can then show that replay advances.
func (o Observation) ReplayMayBeStuck() bool {
	return o.LockedWithoutReceiver && o.RecoverySegment != ""
}

// IsStandby reports whether the sample is that of a standby.
func (o Observation) IsStandby() bool { return o.HasSample() && !o.Primary }

// RunsAsPrimary reports whether a primary is running. Without a sample, a server counts as a primary unless it has a
// standby.signal.
func (o Observation) RunsAsPrimary() bool {
	if o.Queried {
		return o.Running && o.Primary
	}
	return o.Running && !o.StandbySignal
}

// Timeline returns the current timeline. Without a sample it returns the timeline of the latest checkpoint, which may
// be an earlier timeline.
func (o Observation) Timeline() uint64 {
	if o.HasSample() {
		return o.TimelineID
	}
	return o.CheckpointTimeline
}

// MinimumEnd returns the end of the WAL if that is known exactly, and otherwise a lower bound: the latest checkpoint.
func (o Observation) MinimumEnd() (timeline uint64, position wal.LSN) {
	if o.WALEnd.Exact {
		return o.WALEnd.Timeline, o.WALEnd.Position
	}
	return o.Timeline(), o.Checkpoint
}

// Login returns why new logins to the running instance fail, or the zero value if they work. A fatal failure can cause
// a restart or a failover, so it counts only if the probes have established it, and not after one failed sample.
func (o Observation) Login() cluster.Login {
	switch {
	case !o.Running:
		return cluster.Login{}
	case o.SampleLogin.IsRefused():
		return o.SampleLogin
	case o.HasSample() || o.ProbeLogin.IsFatal():
		return o.ProbeLogin
	}
	return cluster.Login{}
}

// LoginsBroken reports whether logins keep failing with a system error or an internal one.
func (o Observation) LoginsBroken() bool { return o.Login().Failure == cluster.LoginBroken }
