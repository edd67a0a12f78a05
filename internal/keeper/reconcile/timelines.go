package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
)

// Creators says which DBs may have created each timeline (protocol.md K7). Two standbys that were promoted one
// after the other may both have created a timeline 2, so the number alone doesn't prove that two instances have the
// same history.
type Creators struct {
	// Registered returns a copy of a timeline's list in the store.
	Registered func(timeline uint64) cluster.TimelineCreators
	// Data may be nil.
	Data *cluster.ClusterData
}

// of returns the DBs that may have created a timeline. The primary to which clients are routed counts as a creator of
// its timeline, because a keeper of 0.17 may have promoted it without recording that.
func (c Creators) of(timeline uint64) cluster.TimelineCreators {
	list := c.Registered(timeline)
	if c.Data == nil || isStandbyCluster(c.Data) {
		return list
	}

	if routed := c.Data.DBs[c.Data.Proxy.Spec.MasterDBUID]; routed != nil && routed.Status.TimelineID == timeline {
		if _, listed := list[routed.UID]; !listed {
			list[routed.UID] = ""
		}
	}
	return list
}

// Ambiguous reports whether any timeline from first to last may have been created by more than one DB. own is the last
// promotion of the local data. If the list of the timeline that it has created doesn't name its DB, that DB is a
// second creator beside the one on record.
func (c Creators) Ambiguous(first, last uint64, own state.Promotion) bool {
	for timeline := max(first, 2); timeline <= last; timeline++ {
		list := c.of(timeline)
		_, listsOwn := list[own.DB]
		isUnlistedCreator := hasCreated(own, timeline) && !listsOwn
		if len(list) > 1 || isUnlistedCreator {
			return true
		}
	}
	return false
}

// hasCreated reports whether a promotion has happened and has created the timeline.
func hasCreated(p state.Promotion, timeline uint64) bool { return p.DB != "" && p.Created == timeline }

// ComparesTimelines reports whether the next step can depend on CompareTimelines: the data is about to become another
// DB's, or to follow another DB.
func (in Input) ComparesTimelines() bool {
	db := in.DB()
	if db == nil || !in.Observed.Initialized || db.Spec.FollowConfig == nil {
		return false
	}
	if in.Data.DBs[db.Spec.FollowConfig.DBUID] == nil {
		return false
	}
	awaitsResync := !in.Stored.DB.Holds(db.UID)
	return awaitsResync || changesFollowedDB(in, db)
}

// CompareTimelines returns Records.AmbiguousTimeline and Records.TimelineUndecided. ComparesTimelines must be true.
//
// A DB adds itself to a timeline's creators before it is promoted, and only while it is the master. So a DB that is on
// a timeline finds all its possible creators in the list, except for the followed DB if that has yet to be promoted.
func (in Input) CompareTimelines(creators Creators) (ambiguous bool, undecided *Reason) {
	db := in.DB()
	followed := in.Data.DBs[db.Spec.FollowConfig.DBUID]
	c := comparison{in: in, creators: creators, followed: followed.UID, theirs: in.FollowedReport(followed).TimelineID}
	c.own, _ = in.Observed.MinimumEnd()
	if !in.Stored.DB.Holds(db.UID) {
		return c.forResync()
	}

	ambiguous, undecided = c.forNewUpstream()
	if undecided != nil && !in.Observed.Running {
		// A standby that is down must not stay down for the wait, because it may have to be elected. An ambiguous timeline
		// makes it start without an upstream (isolate).
		return true, nil
	}
	return ambiguous, undecided
}

// A comparison compares the local data's timeline with that of the followed DB.
type comparison struct {
	in          Input
	creators    Creators
	followed    string // DB UID
	own, theirs uint64 // the timelines of the local data and of the followed DB
}

// forResync compares data that is about to become another DB's.
func (c comparison) forResync() (ambiguous bool, undecided *Reason) {
	stored := c.in.Stored

	// A higher number normally means that the data is ahead of the followed DB. It doesn't if the two may be on different
	// branches, which is ruled out only if the data came from that DB.
	seemsAhead := c.own > c.theirs && c.origin() != c.followed
	if seemsAhead && c.creators.Ambiguous(c.theirs, c.own, stored.Promotion) {
		return true, nil
	}

	// A primary receives no WAL, so its data is certainly on the timeline that it has created.
	wasPrimary := !stored.Followed.Standby && hasCreated(stored.Promotion, c.own)
	ownIsCertain := c.in.Observed.WALEnd.Exact || c.in.Observed.Queried || wasPrimary
	if ownIsCertain {
		return c.ownTimeline()
	}

	// Only the timeline of the last checkpoint is known, and the data may have followed later ones since. Of those, only
	// the ones that the followed DB has too could be confused.
	return c.creators.Ambiguous(min(c.own, c.theirs), max(c.own, c.theirs), stored.Promotion), nil
}

// forNewUpstream compares a standby that switches to the followed DB.
func (c comparison) forNewUpstream() (ambiguous bool, undecided *Reason) {
	if c.theirs < c.own {
		if c.followedIsRouted() {
			return true, nil // the followed DB has been promoted, and will create no further timeline
		}
		// The followed DB was elected before it learned of the local timeline, and will create another one with the
		// same number. Both creators will then be in the list.
		return false, new(Because("waiting for the followed db's timeline: %v is on timeline %v, this db on %v",
			c.in.Data.NameOf(c.followed), c.theirs, c.own))
	}

	if !c.in.Observed.WALEnd.Exact {
		// The standby may have received the beginning of a later timeline from its previous upstream, up to the one that
		// the followed DB would create now. That is harmless only if none of these timelines has another creator.
		rivals := c.creators.of(c.theirs + 1)
		delete(rivals, c.followed)
		if len(rivals) > 0 || c.creators.Ambiguous(c.own+1, c.theirs, c.in.Stored.Promotion) {
			return true, nil
		}
	}
	return c.ownTimeline()
}

// ownTimeline reports whether the local timeline may differ from the followed DB's timeline with the same number. Even
// with several creators they are the same if both instances followed the same DB until the followed one created the
// next timeline.
func (c comparison) ownTimeline() (ambiguous bool, undecided *Reason) {
	origin := c.origin()
	if origin == c.followed || !c.creators.Ambiguous(c.own, c.own, c.in.Stored.Promotion) {
		return false, nil
	}

	// Find the first timeline that the followed DB has created. Its entry names the DB that it had followed until then.
	for timeline := c.own; timeline <= c.theirs+1; timeline++ {
		theirOrigin, listed := c.creators.of(timeline)[c.followed]
		if !listed {
			continue
		}
		if timeline == c.own {
			return true, nil // the followed DB has created a timeline with this number, and the local data is not from it
		}
		sameOrigin := origin != "" && theirOrigin == origin
		return !sameOrigin, nil
	}

	// The followed DB has no entry. If it has yet to be promoted, it will write one.
	if !c.followedIsRouted() {
		return false, new(Because("waiting for the followed db's timeline: %v may have been on another timeline %v",
			c.in.Data.NameOf(c.followed), c.own))
	}
	return true, nil
}

// origin returns the UID of the DB whose history the local data has, or "" if that is unknown.
func (c comparison) origin() string {
	if promotion := c.in.Stored.Promotion; hasCreated(promotion, c.own) {
		return promotion.DB
	}
	return c.in.Stored.Followed.DB
}

func (c comparison) followedIsRouted() bool { return c.in.Data.RoutedDB() == c.followed }
