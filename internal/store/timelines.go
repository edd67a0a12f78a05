package store

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

const (
	// retainedTimelines is how many of the latest timelines keep their record even if they have only one creator.
	retainedTimelines = 10
	// maxTimelineDeletions keeps a transaction within the limits of every backend.
	maxTimelineDeletions = 4
	// unknownCreator stands for the DB of a record that was deleted or can't be decoded.
	unknownCreator = "unknown"
)

// Timelines is the records of the DBs that may have created a cluster's timelines, at one revision
// (protocol.md K7).
type Timelines struct {
	prefix  string
	records map[uint64]kv.Pair
	latest  uint64 // the highest timeline with a record
}

func (l layout) timelinesPrefix(clusterUID string) string {
	return l.ExtKey(ExtTimelines+clusterUID) + "/"
}

// Timelines reads the records of a cluster's timelines.
func (c *Client) Timelines(ctx context.Context, clusterUID string) (Timelines, error) {
	t := Timelines{prefix: c.keys.timelinesPrefix(clusterUID), records: map[uint64]kv.Pair{}}
	snapshot, err := c.backend.List(ctx, t.prefix)
	if err != nil {
		return Timelines{}, err
	}

	for _, pair := range snapshot.Pairs {
		if timeline, err := strconv.ParseUint(strings.TrimPrefix(pair.Key, t.prefix), 10, 64); err == nil {
			t.records[timeline] = pair
			t.latest = max(t.latest, timeline)
		}
	}
	return t, nil
}

// Creators returns the DBs that may have created a timeline. The result is never nil, and the caller may modify it.
func (t Timelines) Creators(timeline uint64) cluster.TimelineCreators {
	if pair, exists := t.records[timeline]; exists {
		return decodeCreators(pair.Value)
	}
	if isExpired(timeline, t.latest) {
		return cluster.TimelineCreators{unknownCreator: ""}
	}
	return cluster.TimelineCreators{}
}

// isExpired reports whether a timeline's record may be deleted once latest has one.
func isExpired(timeline, latest uint64) bool { return timeline+retainedTimelines <= latest }

// PutCreators writes the creators of a timeline, and deletes expired records. It returns ErrConflict if one of those
// records has changed since read, or if dataRevision is neither 0 nor the revision of the cluster data.
func (c *Client) PutCreators(
	ctx context.Context, read Timelines, timeline uint64, creators cluster.TimelineCreators, dataRevision int64,
) error {
	key := read.prefix + strconv.FormatUint(timeline, 10)
	conds := []kv.Condition{{Key: key, Revision: read.records[timeline].Revision}}
	if dataRevision != 0 {
		conds = append(conds, c.keys.dataUnchanged(dataRevision))
	}

	ops := []kv.Op{{Key: key, Value: Encode(creators)}}
	for _, old := range slices.Sorted(maps.Keys(read.records)) {
		// An absent record stands for a single creator, so a record with several creators must stay.
		if isExpired(old, timeline) && len(read.Creators(old)) <= 1 && len(ops) <= maxTimelineDeletions {
			pair := read.records[old]
			conds = append(conds, kv.Condition{Key: pair.Key, Revision: pair.Revision})
			ops = append(ops, kv.Op{Key: pair.Key, Delete: true})
		}
	}

	_, err := c.backend.Commit(ctx, conds, ops)
	return err
}

func decodeCreators(value []byte) cluster.TimelineCreators {
	if creators, _ := decodeJSON[cluster.TimelineCreators](value); creators != nil {
		return creators
	}
	return cluster.TimelineCreators{unknownCreator: ""}
}

func mayBeCreator(creators cluster.TimelineCreators, dbUID string) bool {
	_, isListed := creators[dbUID]
	_, hasUnknown := creators[unknownCreator]
	return isListed || hasUnknown
}
