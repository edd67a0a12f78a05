// Package timelines knows which dbs may have created which timeline (doc/protocol.md K7). Two
// standbys that were promoted one after the other may both have made a timeline 2, so a number
// alone doesn't tell whether data can follow.
package timelines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/store"
)

// List lists who may have created which timeline. It is in the store.
type Registry struct {
	store  *store.Client
	reader *clusterview.Reader
	saved  *statefile.Store
}

// New returns the list of the cluster that the reader sees.
func New(st *store.Client, reader *clusterview.Reader, saved *statefile.Store) *Registry {
	return &Registry{store: st, reader: reader, saved: saved}
}

// keyOf returns the key that lists who may have created the timeline.
func (t *Registry) keyOf(clusterUID string, timeline uint64) string {
	return t.store.ExtKey("timelines/" + clusterUID + "/" + strconv.FormatUint(timeline, 10))
}

// AddMasterAsCreator adds the db to those that may create the timeline, if it is still the master:
// a process that reads the list after another db was elected finds all that may
// still create the timeline then.
func (t *Registry) AddMasterAsCreator(ctx context.Context, clusterUID string, timeline uint64, dbUID string) error {
	for {
		v := t.reader.View()
		if a := v.Aim(); a.DB != dbUID || !a.Master {
			return clusterview.ErrNoLongerWanted
		}
		err := t.AddCreator(ctx, clusterUID, timeline, dbUID, store.Condition{Key: t.store.ClusterDataKey(), Revision: v.Revision})
		if !errors.Is(err, store.ErrConflict) {
			return err
		}
		if err := t.reader.ReadClusterData(ctx); err != nil {
			return err
		}
	}
}

// AddCreator adds the db to those that may have created the timeline. It returns
// store.ErrConflict when the list has changed meanwhile, or a condition isn't met.
func (t *Registry) AddCreator(ctx context.Context, clusterUID string, timeline uint64, dbUID string, conds ...store.Condition) error {
	list, revision, err := t.readCreators(ctx, clusterUID, timeline)
	if _, listed := list[dbUID]; err != nil || listed {
		return err
	}
	key := t.keyOf(clusterUID, timeline)
	list[dbUID] = t.saved.State().Followed.DB
	_, err = t.store.Commit(ctx, append(conds, store.Condition{Key: key, Revision: revision}), []store.Op{{Key: key, Value: store.Encode(list)}})
	return err
}

// creators are the dbs that may have created a timeline, each with the db that it
// had followed until then, "" when that isn't known.
type creators map[string]string

// creatorsOf returns which dbs may have created the timeline. The primary to which
// clients are routed counts as a creator of its timeline, because a keeper of 0.17 may
// have promoted it without recording that.
func (t *Registry) creatorsOf(ctx context.Context, clusterUID string, timeline uint64) (creators, error) {
	list, _, err := t.readCreators(ctx, clusterUID, timeline)
	if err != nil {
		return nil, err
	}
	if cd := t.reader.View().Data; cd != nil && cd.Cluster.Spec.Settings().Role == cluster.RoleMaster {
		serving := cd.DBs[cd.Proxy.Spec.MasterDBUID]
		if serving != nil && serving.Status.TimelineID == timeline {
			if _, listed := list[serving.UID]; !listed {
				list[serving.UID] = ""
			}
		}
	}
	return list, nil
}

// readCreators reads who is listed as a possible creator of the timeline, and the
// revision of that. What can't be read stands for some unknown db.
func (t *Registry) readCreators(ctx context.Context, clusterUID string, timeline uint64) (creators, int64, error) {
	kv, err := t.reader.ReadKey(ctx, t.keyOf(clusterUID, timeline))
	if err != nil {
		return nil, 0, fmt.Errorf("read who created timeline %d: %w", timeline, err)
	}
	if kv == nil {
		return creators{}, 0, nil
	}
	return decodeCreators(kv.Value), kv.Revision, nil
}

// decodeCreators reads who may have created a timeline. Earlier versions wrote a
// list of dbs, without the ones that these had followed.
func decodeCreators(value []byte) creators {
	var list creators
	if json.Unmarshal(value, &list) == nil && list != nil {
		return list
	}
	var dbs []string
	if json.Unmarshal(value, &dbs) != nil || dbs == nil {
		return creators{"unknown": ""}
	}
	list = creators{}
	for _, db := range dbs {
		list[db] = ""
	}
	return list
}

// besides reports whether another db than this one may have created the timeline.
func (c creators) besides(dbUID string) bool {
	_, listed := c[dbUID]
	return len(c) > 1 || len(c) == 1 && !listed
}

// NotPromotedError reports that the followed db has not created its next timeline yet, so
// that it isn't known whether that is the one here.
type NotPromotedError struct{ reconcile.Reason }

func (e NotPromotedError) Error() string { return e.String() }

// AmbiguousFor reports whether the data here and the followed db's may be different
// histories under one timeline number (doc/protocol.md K7).
//
// The rule: a db adds itself to the timeline's list before it is promoted, and
// only while it is the master. So a db that is on a timeline finds all that may have
// created it on its list, but for the followed db if that has yet to be promoted:
// it is waited for.
func (t *Registry) AmbiguousFor(ctx context.Context, in reconcile.Input) (bool, error) {
	if in.Data == nil || !in.Observed.Initialized {
		return false, nil
	}
	db := in.DB()
	if db == nil || db.Spec.FollowConfig == nil {
		return false, nil
	}
	followed := in.Data.DBs[db.Spec.FollowConfig.DBUID]
	copying := !in.Stored.DB.Holds(db.UID)
	if followed == nil || !copying && (in.Stored.Followed.DB == "" || in.Stored.Followed.DB == followed.UID) {
		return false, nil
	}
	own := in.Observed.Timeline
	if in.Observed.End != nil {
		own = in.Observed.End.Timeline
	}
	theirs := in.FollowedReport(followed).TimelineID
	if !copying {
		apart, err := t.apartFrom(ctx, in, followed, own, theirs)
		if errors.As(err, new(NotPromotedError)) && !in.Observed.Running {
			return true, nil // it runs by itself meanwhile
		}
		return apart, err
	}
	promoted := t.saved.State().Promotion
	// A primary receives no WAL, so its data is on the timeline that it created.
	wasPrimary := !in.Stored.Followed.Standby && promoted.DB != "" && promoted.Created == own
	if in.Observed.End != nil || in.Observed.Sampled || wasPrimary {
		return t.unknownOrigin(ctx, in, followed, own, theirs)
	}
	// Its last timeline may be a later one, and only those matter that the
	// followed db has too.
	return t.Ambiguous(ctx, in.Data.Cluster.UID, min(own, theirs), max(own, theirs), promoted)
}

// apartFrom is AmbiguousFor a standby that changes over to the followed db.
func (t *Registry) apartFrom(ctx context.Context, in reconcile.Input, followed *cluster.DB, own, theirs uint64) (bool, error) {
	if theirs < own {
		if in.Data.Proxy.Spec.MasterDBUID == followed.UID {
			return true, nil // it serves, and creates none
		}
		// It was elected before it heard of this timeline, and creates another one
		// of the same number: then both are on the list.
		return false, NotPromotedError{reconcile.Because(event.FollowedTimelineBehind, followed.UID, theirs, own)}
	}
	if in.Observed.End == nil {
		// What comes from the db that it has followed may already be of a later
		// timeline, up to the one that the followed db would create now.
		clusterUID := in.Data.Cluster.UID
		next, err := t.creatorsOf(ctx, clusterUID, theirs+1)
		if err != nil || next.besides(followed.UID) {
			return true, err
		}
		if later, err := t.Ambiguous(ctx, clusterUID, own+1, theirs, t.saved.State().Promotion); later || err != nil {
			return true, err
		}
	}
	return t.unknownOrigin(ctx, in, followed, own, theirs)
}

// unknownOrigin reports whether the timeline here may not be the followed db's,
// though that was on one of the same number. It is when both had followed the
// same db until the followed one created the next.
func (t *Registry) unknownOrigin(ctx context.Context, in reconcile.Input, followed *cluster.DB, own, theirs uint64) (bool, error) {
	clusterUID, promoted := in.Data.Cluster.UID, t.saved.State().Promotion
	if ambiguous, err := t.Ambiguous(ctx, clusterUID, own, own, promoted); !ambiguous || err != nil {
		return ambiguous, err
	}
	before := in.Stored.Followed.DB
	if promoted.DB != "" && promoted.Created == own {
		before = promoted.DB
	}
	if before == followed.UID {
		return false, nil
	}
	for created := own; created <= theirs+1; created++ {
		list, err := t.creatorsOf(ctx, clusterUID, created)
		if err != nil {
			return false, err
		}
		if from, listed := list[followed.UID]; listed {
			return created == own || before == "" || from != before, nil
		}
	}
	if in.Data.Proxy.Spec.MasterDBUID != followed.UID {
		return false, NotPromotedError{reconcile.Because(event.FollowedTimelineUnknown, followed.UID, own)}
	}
	return true, nil
}

// Ambiguous reports whether one of the timelines may have been created by more
// than one db, or by another than the one that this data directory was when it
// created it.
func (t *Registry) Ambiguous(ctx context.Context, clusterUID string, from, to uint64, own state.Promotion) (bool, error) {
	for timeline := max(from, 2); timeline <= to; timeline++ {
		list, err := t.creatorsOf(ctx, clusterUID, timeline)
		if err != nil {
			return false, err
		}
		if len(list) > 1 || own.DB != "" && own.Created == timeline && (len(list) == 0 || list.besides(own.DB)) {
			return true, nil
		}
	}
	return false, nil
}
