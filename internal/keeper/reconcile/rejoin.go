package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// End is where the data of a stopped instance ends: it holds nothing behind it. To find
// out, the instance is run by itself until it has recovered all its WAL:
//
//	EndNotSought -> EndFound | EndNotFound
type End struct {
	State EndState
	// The rest is set when it was found.
	Timeline uint64
	Position wal.LSN
	History  []cluster.TimelineHistory // last lines, oldest first
}

// EndState is how far the search for the end of the data has come.
type EndState string

// States of the search for the end of the data.
const (
	EndNotSought EndState = ""
	EndFound     EndState = "found"
	EndNotFound  EndState = "not found" // recovery failed or took too long, and is not tried again
)

// resync makes the db a standby of the followed one, unless the data here is the better
// copy. How far that goes shows in what has to be known first:
//
//	running -> stopped -> end of the data known -> each Way that may work -> recorded
func (in Input) resync(db *cluster.DB) Step {
	f := db.Spec.FollowConfig
	if f == nil || f.Type != cluster.FollowInternal || in.Data.DBs[f.DBUID] == nil || in.Data.DBs[f.DBUID].Status.ListenAddress == "" {
		return Refuse{Reason: Because(event.NothingToCopy)}
	}
	followed := in.Data.DBs[f.DBUID]
	step := Resync{Reason: Because(event.CopyOfFollowed, db.UID, f.DBUID), Run: Run{DB: db, Mode: Standby, Config: in.Config(db, Standby, false)}, FollowedDB: f.DBUID}
	if in.Own.Copied {
		return step
	}
	if in.Seen.Running {
		return Stop{Because(event.ResyncPending, db.UID)}
	}
	if in.promotedByHand() {
		step.WentBack, step.Ways = true, []Way{Copy}
		return step
	}
	if why := in.whyAhead(followed); why.Code != "" {
		return Refuse{Reason: why}
	}
	oneSystem := in.comparable(followed)
	if oneSystem && in.Own.End.State == EndNotSought {
		return in.findEnd(db)
	}
	if in.Own.HasMasterSlots && in.Seen.Initialized && in.Seen.SystemID == followed.Status.SystemID {
		return in.dropMasterSlots()
	}
	step.WentBack = in.wentBack(followed) // so that its data is kept
	step.CopyAsked = in.CopyAsked || in.Own.CopyAsked
	if oneSystem && !step.WentBack && !step.CopyAsked {
		step.Ways = in.waysWithoutCopy(db, followed)
	}
	step.Ways = append(step.Ways, Copy)
	return step
}

// promotedByHand reports whether the data here is that of a standby which a user made a
// primary's: no order of the cluster did. What was written there since is kept, and says
// nothing of the cluster's present (doc/protocol.md K9). Data that has no standby.signal since a
// rewind of it was interrupted is useless.
func (in Input) promotedByHand() bool {
	interrupted := in.Own.State.Initializing && !in.Own.InitNotBegun
	return in.Own.RanAsStandby && in.Seen.Initialized && !in.Seen.StandbySignal && !interrupted
}

// waysWithoutCopy returns how the data here may become that of a standby without a copy.
func (in Input) waysWithoutCopy(db, followed *cluster.DB) []Way {
	var ways []Way
	if in.canFollowAsIs(followed) {
		ways = append(ways, Follow)
	}
	timeline, _ := in.FollowedAt(followed)
	// A rewind keeps nothing (doc/protocol.md K9). Of a standby cluster the source is in
	// recovery, which pg_rewind takes from PostgreSQL 14 on only.
	if own, _ := in.dataEnd(); own < timeline && db.Spec.UsePgrewind && !in.Own.MayHoldLostWAL && in.Data.Cluster.Spec.Settings().Role == cluster.RoleMaster {
		ways = append(ways, Rewind)
	}
	return ways
}

// mostWAL keeps an instance from removing any WAL.
const mostWAL = "2147483647"

// comparable reports whether the data here and the followed db's are of one system, so
// that numbers tell whether they are of one history.
func (in Input) comparable(followed *cluster.DB) bool {
	return in.Seen.Initialized && (!in.Own.State.Initializing || in.Own.InitNotBegun) && !in.AmbiguousTimeline &&
		in.Seen.SystemID != "" && in.Seen.SystemID == followed.Status.SystemID
}

// findEnd runs the instance by itself until it has recovered all the WAL that
// it has. Only then can be told whether it has more than the followed db, and
// only then can it be rewound. Nothing that a rewind reads may go meanwhile.
func (in Input) findEnd(db *cluster.DB) Step {
	config := in.Config(db, Parked, true)
	config.Parameters["wal_keep_size"] = mostWAL
	return FindEnd{Because(event.EndOfWALUnknown, db.UID), Run{DB: db, Mode: Parked, Config: config}}
}

// leaveFollowed takes a standby off the db that it has followed before it follows
// another one that may create, or have created, a timeline of the same number. As long
// as it runs with the old configuration it may still receive the first one's, so it is
// stopped, and runs by itself until it is known on which timeline its data ends
// (doc/protocol.md K7). It reports its position meanwhile, as it may be elected.
func (in Input) leaveFollowed(db *cluster.DB, config conf.Config) Step {
	followed := db.Spec.FollowConfig.DBUID
	applied := in.Own.Applied
	switch {
	case !in.Seen.Running:
		alone := *config.Recovery
		alone.PrimaryConninfo = ""
		config.Recovery = &alone
		return Start{Because(event.TimelineUnknown, followed), Run{DB: db, Mode: Standby, Config: config}}
	case applied == nil || applied.Recovery == nil || applied.Recovery.PrimaryConninfo != "":
		return Stop{Because(event.TimelinesMayCollide, in.Own.Followed, followed)}
	case in.Own.End.State == EndNotSought:
		return Wait{Because(event.RecoveringLocally)}
	}
	timeline, _ := in.dataEnd()
	return Refuse{Because(event.TimelineAmbiguous, followed, timeline), true}
}

// canFollowAsIs reports whether the data here is a beginning of the followed db's, so
// that it can simply follow. PostgreSQL checks this again, with the whole history, when
// it connects.
func (in Input) canFollowAsIs(followed *cluster.DB) bool {
	e := in.Own.End
	if e.State != EndFound || in.Own.StreamingFailed {
		return false
	}
	theirs, oldest := in.branchOf(followed)
	if theirs.Timeline == e.Timeline && theirs.Position < e.Position {
		return false
	}
	// 0 when that is not known.
	if _, has, _ := wal.ParseSegmentName(oldest, in.Followed.SegmentSize()); e.Position < has {
		return false // what comes behind the end is gone there
	}
	return !wal.Diverged(theirs, branch(e.Timeline, e.Position, e.History))
}

// wentBack reports whether a former master ends, or may end, before its successor left its
// timeline. The successor had all of that from it, so its disk went back. Started as a
// primary since, by hand or by a keeper of 0.17, it has written other WAL in place of
// what it lost, which no position tells (doc/protocol.md K9). Data that was no db's
// before is a backup, and may well end there.
func (in Input) wentBack(followed *cluster.DB) bool {
	if in.Own.State.Initializing {
		return in.Own.WentBack
	}
	if in.Own.State.UID == "" || in.Own.Followed != "" || in.Data.Cluster.Spec.Settings().Role != cluster.RoleMaster {
		return false
	}
	if in.Own.End.State != EndFound {
		return in.AmbiguousTimeline // its end is not looked for, so it may have gone back
	}
	theirs, _ := in.branchOf(followed)
	left, _ := theirs.Left(in.Own.End.Timeline) // 0 when that is not known
	return in.Own.End.Position < left
}

// branchOf returns where the followed db was last seen and how it came there, and its
// oldest WAL file.
func (in Input) branchOf(followed *cluster.DB) (b wal.Branch, oldest string) {
	timeline, position := in.FollowedAt(followed)
	history, oldest := followed.Status.TimelinesHistory, followed.Status.OlderWalFile
	if r := in.Followed; r != nil && r.UID == followed.UID && r.Healthy {
		history, oldest = r.TimelinesHistory, r.OlderWalFile
	}
	return branch(timeline, position, history), oldest
}

func branch(timeline uint64, position wal.LSN, history []cluster.TimelineHistory) wal.Branch {
	b := wal.Branch{Timeline: timeline, Position: position}
	for _, h := range history {
		b.History = append(b.History, wal.HistoryEntry{Timeline: h.TimelineID, SwitchPoint: h.SwitchPoint})
	}
	return b
}

// dataEnd returns how far the data here goes: exactly, or at least.
func (in Input) dataEnd() (timeline uint64, position wal.LSN) {
	if e := in.Own.End; e.State == EndFound {
		return e.Timeline, e.Position
	}
	return in.Seen.Timeline, in.Seen.Checkpoint
}

// whyAhead returns why the data here must not be replaced by a copy of followed, no
// reason when it may be: it is the same history and further on, so the store is not of this
// cluster's present (doc/protocol.md K9). What lies beyond a fork that the cluster
// asked for is another history.
func (in Input) whyAhead(followed *cluster.DB) Reason {
	s := in.Seen
	if !s.Initialized || in.AmbiguousTimeline || s.SystemID == "" || s.SystemID != followed.Status.SystemID {
		return Reason{}
	}
	own, reached := in.dataEnd()
	timeline, position := in.FollowedAt(followed)
	if timeline > own || timeline == own && position >= reached {
		return Reason{}
	}
	return Because(event.DataAhead, own, reached, followed.UID, in.Own.DataDir)
}
