package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Found is what the keeper concludes about its stopped data before a resync. Only assess creates it, on each pass,
// because the followed DB may change, or report a fork late. Everything that decides or executes a resync reads it, and
// makes no comparison of its own.
type Found struct {
	Role    Role
	Lineage Lineage
	// Intact reports that the data is of the followed DB's system, and that no rewind or restore has begun to modify it.
	Intact bool
	// SharesTablespace reports that the data links to the files of another instance, and must not run (protocol.md K41).
	SharesTablespace bool
	// Own ends where the data's WAL does, not counting the checkpoints of a crash recovery. With wal.EndUnknown, and
	// possibly with wal.Ahead, it ends at the last checkpoint instead.
	Own wal.Branch
	// Source is the followed DB's branch, and Relation compares Own with it.
	Source   wal.Branch
	Relation wal.Relation
	// Hints matters only if the data is to be rewound.
	Hints Hints
}

// Role says what the data was.
type Role int

// The roles of data.
const (
	// WasStandby includes a backup, and any other data that is not known to have written WAL of its own.
	WasStandby Role = iota
	// WasPrimary means that the data has, or may have, last run as a primary, and was shut down cleanly.
	WasPrimary
	// CrashedAsPrimary means that the data may have files that no WAL describes (protocol.md K34).
	CrashedAsPrimary
	// RolledBack means that the disk of a former master was, or may have been, restored to an earlier state.
	RolledBack
	// PromotedManually means that a user, and not the keeper, has promoted the standby.
	PromotedManually
	// WALWasReset means that pg_resetwal was run on the data, whose position therefore means nothing (protocol.md K42).
	WALWasReset
)

// MustBeKept reports whether the data may have transactions that exist nowhere else, wherever its WAL ends (K9).
func (r Role) MustBeKept() bool { return r == RolledBack || r == PromotedManually || r == WALWasReset }

// Lineage says whether the data's timelines and positions can be compared with those of the followed DB.
type Lineage int

// The lineages, from the most distant to the closest.
const (
	// NoData includes the data of an unfinished restore or initdb.
	NoData Lineage = iota
	OtherSystem
	// UnknownSystem means that neither system ID is known.
	UnknownSystem
	// AmbiguousHistory means that the number of a timeline may stand for other WAL in the followed DB (protocol.md K7).
	AmbiguousHistory
	SameHistory
)

// Hints says whether the data may have hint bits that the followed DB's history contradicts. pg_rewind copies only the
// pages that the diverged WAL refers to, so a hint that was set without WAL would hide rows that the followed DB has,
// or show rows that it has never committed (protocol.md K47).
type Hints int

// The kinds of hints.
const (
	// HintsLogged means that the data has written all WAL since the fork itself, as a primary, which logs its hints.
	HintsLogged Hints = iota
	// HintsUnlogged means that the data may have replayed that WAL as a standby, which doesn't. Its hints are right only
	// if no transaction has ended there.
	HintsUnlogged
	// HintsOfAnotherTimeline means that the data has passed a promotion since the fork. That has ended all open
	// transactions without a record, and the followed DB may have committed them.
	HintsOfAnotherTimeline
)

// assess returns what the stopped data is, relative to the followed DB.
func assess(in Input, followed *cluster.DB) Found {
	found := Found{Lineage: lineageOf(in, followed), Source: SourceBranch(in.FollowedReport(followed))}
	if now := in.Records.FollowedNow; now.SystemID == followed.Status.SystemID && now.Timeline == found.Source.Timeline {
		found.Source.Position = max(found.Source.Position, now.Position)
	}
	found.Intact = found.Lineage >= AmbiguousHistory && in.Stored.DataPhase() != state.Rewriting
	found.SharesTablespace = in.Observed.SharedTablespace.Location != ""

	end := in.Observed.WALEnd
	found.Own.Timeline, found.Own.Position = in.Observed.MinimumEnd()
	found.Own.History = end.History
	found.Relation = found.Source.Relate(found.Own.Timeline, found.Own.Position, end.Exact)

	found.Role = roleOf(in, found.Relation)

	switch fork := found.Fork(); {
	case fork == 0 || found.Own.TimelineAt(fork) != found.Own.Timeline:
		found.Hints = HintsOfAnotherTimeline
	case found.Role != CrashedAsPrimary && in.Stored.PrimaryTimeline != found.Own.Timeline:
		found.Hints = HintsUnlogged
	}
	return found
}

// Fork returns how much of the data's last timeline the followed DB has, or 0 if it is not known to have any.
func (f Found) Fork() wal.LSN { return f.Source.End(f.Own.Timeline) }

func lineageOf(in Input, followed *cluster.DB) Lineage {
	switch {
	case !in.Observed.Initialized || in.HasRestoredData():
		return NoData
	case in.Observed.SystemID != followed.Status.SystemID:
		return OtherSystem
	case in.Observed.SystemID == "":
		return UnknownSystem
	case in.Records.AmbiguousTimeline:
		return AmbiguousHistory
	default:
		return SameHistory
	}
}

// roleOf returns what the data was.
//
// The successor has received all WAL up to the fork from the former master. So if the former master's WAL ends before
// the fork, its disk must have been restored. An operator or a keeper of 0.17 may have started that data as a primary
// since. It then has different WAL at the lost positions, which no comparison of positions reveals (protocol.md K9).
// The keeper's own crash recovery writes such WAL too, and pg_rewind may take its checkpoint for a common one.
func roleOf(in Input, relation wal.Relation) Role {
	hasBegun := in.Stored.DB.Initializing
	switch {
	case in.WALReset().Happened() && in.Observed.Initialized && !in.HasRestoredData():
		return WALWasReset
	case promotedManually(in):
		return PromotedManually
	case hasBegun && in.Stored.Rejoin.KeepOldData:
		return RolledBack
	}

	// Just after a promotion, the keeper's state still names the followed DB, so only a crash shows the role. Data that
	// has belonged to no DB is a backup, and may end anywhere. Once the resync has begun, the state names the new DB.
	role := WasStandby
	if in.hasCrashedAsPrimary() {
		role = CrashedAsPrimary
	} else if !hasBegun && in.Stored.DB.UID != "" && in.Stored.Followed.DB == "" && !isStandbyCluster(in.Data) {
		role = WasPrimary
	}

	// If the search for the end has failed and the timeline is ambiguous too, nothing rules out a rollback.
	isInDoubt := !hasBegun && !in.Observed.WALEnd.Exact && in.Records.AmbiguousTimeline
	wasMaster := role != WasStandby && !isStandbyCluster(in.Data)
	if wasMaster && (relation == wal.BeforeFork || isInDoubt) {
		return RolledBack
	}
	return role
}

// isAhead reports whether the data may be the only copy of the latest commits, because the store or the followed DB's
// disk has been restored to an earlier state (protocol.md K9).
func (f Found) isAhead() bool { return f.Lineage == SameHistory && f.Relation == wal.Ahead }

// SeemsAhead reports whether a resync would be refused because the stopped data is ahead of the followed DB's last
// report. That is usual for a standby that has streamed until a moment ago, so the keeper then asks that DB itself.
func (in Input) SeemsAhead() bool {
	db := in.DB()
	if db == nil || in.Stored.DB.Holds(db.UID) || in.Observed.Running {
		return false
	}
	followed := conf.Followed(in.Data, db)
	return followed != nil && assess(in, followed).isAhead()
}

// sharesHistory reports whether the data's WAL is the followed DB's up to the fork.
func (f Found) sharesHistory() bool {
	return f.Intact && f.Lineage == SameHistory && !f.Role.MustBeKept()
}

// SourceBranch returns the history in a report of the followed DB.
func SourceBranch(source cluster.PostgresState) wal.Branch {
	return wal.Branch{Timeline: source.TimelineID, Position: source.XLogPos, History: source.TimelinesHistory}
}

func isStandbyCluster(cd *cluster.ClusterData) bool {
	return cd.Cluster.Spec.Settings().Role != cluster.RoleMaster
}
