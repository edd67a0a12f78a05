package keeper

import (
	"context"
	"errors"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
)

// notPromotedError means that the followed DB has not created its next timeline yet, so it is not known
// whether that will be the local one.
type notPromotedError struct{ reconcile.Reason }

func (e notPromotedError) Error() string { return e.String() }

// Ambiguous reports whether any timeline from first to last may have been created by more than one DB.
// The timeline that the local data's own promotion has created must have no other creator on record.
func (r *timelineRegistry) Ambiguous(
	ctx context.Context, clusterUID string, first, last uint64, own state.Promotion,
) (bool, error) {
	for timeline := max(first, 2); timeline <= last; timeline++ {
		list, err := r.creators(ctx, clusterUID, timeline)
		if err != nil {
			return false, err
		}
		_, listsOwn := list[own.DB]
		if len(list) > 1 || (hasCreated(own, timeline) && !listsOwn) {
			return true, nil
		}
	}
	return false, nil
}

// AmbiguousFor reports whether the local data and the followed DB may have different histories with the
// same timeline number.
//
// A DB adds itself to a timeline's creators before it is promoted, and only while it is the master. So a
// DB that is on a timeline finds all its possible creators in the list, except for the followed DB if
// that has yet to be promoted. The error is then a NotPromotedError.
func (r *timelineRegistry) AmbiguousFor(ctx context.Context, in reconcile.Input) (bool, error) {
	if in.Data == nil || !in.Observed.Initialized {
		return false, nil
	}
	db := in.DB()
	if db == nil || db.Spec.FollowConfig == nil {
		return false, nil
	}
	followed := in.Data.DBs[db.Spec.FollowConfig.DBUID]
	if followed == nil {
		return false, nil
	}

	c := comparison{
		registry:   r,
		in:         in,
		clusterUID: in.Data.Cluster.UID,
		followed:   followed.UID,
		own:        in.Observed.Timeline(),
		theirs:     in.FollowedReport(followed).TimelineID,
	}
	if in.Observed.WALEnd.Exact {
		c.own = in.Observed.WALEnd.Timeline
	}
	if !in.Stored.DB.Holds(db.UID) {
		return c.forResync(ctx)
	}

	if previous := in.Stored.Followed.DB; previous == "" || previous == followed.UID {
		return false, nil
	}
	ambiguous, err := c.forNewUpstream(ctx)
	if errors.As(err, new(notPromotedError)) && !in.Observed.Running {
		return true, nil // it runs without an upstream meanwhile
	}
	return ambiguous, err
}

// A comparison compares the local data's timeline with that of the followed DB.
type comparison struct {
	registry    *timelineRegistry
	in          reconcile.Input
	clusterUID  string
	followed    string // DB UID
	own, theirs uint64
}

// forResync is AmbiguousFor data that is about to become another DB's.
func (c comparison) forResync(ctx context.Context) (bool, error) {
	// A primary receives no WAL, so its data is on the timeline that it created.
	wasPrimary := !c.in.Stored.Followed.Standby && hasCreated(c.promotion(), c.own)
	if c.in.Observed.WALEnd.Exact || c.in.Observed.Sampled || wasPrimary {
		return c.ownTimelineAmbiguous(ctx)
	}
	// The data may really be on a later timeline. Only those that the followed DB has too matter.
	return c.ambiguous(ctx, min(c.own, c.theirs), max(c.own, c.theirs))
}

// forNewUpstream is AmbiguousFor a standby that switches to the followed DB.
func (c comparison) forNewUpstream(ctx context.Context) (bool, error) {
	if c.theirs < c.own {
		if c.followedIsRouted() {
			return true, nil // it has been promoted, and will create no further timeline
		}
		// It was elected before it learned of this timeline, and will create another one with the same
		// number. Both will then be in the list.
		why := reconcile.Because("waiting for the followed db's timeline: db %v is on timeline %v, this db on %v",
			c.followed, c.theirs, c.own)
		return false, notPromotedError{why}
	}

	if !c.in.Observed.WALEnd.Exact {
		// WAL from the previous upstream may already be of a later timeline, up to the one that the
		// followed DB would create now.
		next, err := c.registry.creators(ctx, c.clusterUID, c.theirs+1)
		delete(next, c.followed)
		if err != nil || len(next) > 0 {
			return true, err
		}
		if ambiguous, err := c.ambiguous(ctx, c.own+1, c.theirs); ambiguous || err != nil {
			return true, err
		}
	}
	return c.ownTimelineAmbiguous(ctx)
}

// ownTimelineAmbiguous reports whether the local timeline may differ from the followed DB's timeline with
// the same number. Even with several creators they are the same if both instances followed the same DB
// until the followed one created the next timeline.
func (c comparison) ownTimelineAmbiguous(ctx context.Context) (bool, error) {
	if ambiguous, err := c.ambiguous(ctx, c.own, c.own); !ambiguous || err != nil {
		return ambiguous, err
	}

	origin := c.in.Stored.Followed.DB // the DB whose history the local data has
	if promotion := c.promotion(); hasCreated(promotion, c.own) {
		origin = promotion.DB
	}
	if origin == c.followed {
		return false, nil
	}

	for timeline := c.own; timeline <= c.theirs+1; timeline++ {
		list, err := c.registry.creators(ctx, c.clusterUID, timeline)
		if err != nil {
			return false, err
		}
		if theirOrigin, listed := list[c.followed]; listed {
			return timeline == c.own || origin == "" || theirOrigin != origin, nil
		}
	}
	if !c.followedIsRouted() {
		why := reconcile.Because("waiting for the followed db's timeline: db %v may have been on another timeline %v",
			c.followed, c.own)
		return false, notPromotedError{why}
	}
	return true, nil
}

func (c comparison) ambiguous(ctx context.Context, first, last uint64) (bool, error) {
	return c.registry.Ambiguous(ctx, c.clusterUID, first, last, c.promotion())
}

func (c comparison) promotion() state.Promotion { return c.registry.saved.State().Promotion }

func (c comparison) followedIsRouted() bool { return c.in.Data.RoutedDB() == c.followed }

// hasCreated reports whether a promotion has happened and has created the timeline.
func hasCreated(p state.Promotion, timeline uint64) bool { return p.DB != "" && p.Created == timeline }
