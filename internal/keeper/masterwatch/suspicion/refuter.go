package suspicion

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// A Record is a stored suspicion.
type Record struct {
	cluster.Suspicion
	Revision int64
}

// observation is the stored suspicion of one keeper, as last observed.
type observation struct {
	Record
	// firstSeenAt is when the first of its consecutive counts was seen.
	firstSeenAt mono.Time
	// deleting reports that a Deletion of this revision is in progress.
	deleting bool
}

// Knowledge is the evidence by which a keeper refutes suspicions.
type Knowledge struct {
	KeeperUID string
	Data      *cluster.ClusterData // nil if there is none
	// HeardAt is Evidence.HeardAt for the master of Data.
	HeardAt mono.Time
}

// A Refuter decides which suspicions of other keepers to delete (protocol.md D3). The zero value is ready for
// use.
type Refuter struct {
	seen    map[string]observation // by the writer's UID
	retryAt mono.Time
}

// A Deletion has the revisions of the suspicions to delete, by the UID of their writer.
type Deletion map[string]int64

// Observe records all stored suspicions, and reports whether a suspicion is new or has changed.
func (r *Refuter) Observe(now mono.Time, records map[string]Record) (added bool) {
	seen := map[string]observation{}
	for uid, record := range records {
		previous, known := r.seen[uid]
		switch {
		case known && record == previous.Record:
			seen[uid] = previous
			continue
		case known && record.Count > previous.Count:
			seen[uid] = observation{Record: record, firstSeenAt: previous.firstSeenAt}
		default:
			seen[uid] = observation{Record: record, firstSeenAt: now}
		}
		added = true
	}
	r.seen = seen
	return added
}

// Next returns the Deletion to make now, if any, and when to call it again. Finish must follow each Deletion.
// Deletions may overlap: in a slow store, a suspicion could be confirmed while its refutation waits for an earlier
// Deletion.
func (r *Refuter) Next(now mono.Time, k Knowledge) (Deletion, mono.Time) {
	if k.Data == nil {
		return Deletion{}, Never
	}
	if now < r.retryAt {
		return Deletion{}, r.retryAt
	}

	d := Deletion{}
	for uid, s := range r.seen {
		if !s.deleting && k.refutes(uid, s) {
			d[uid] = s.Revision
			s.deleting = true
			r.seen[uid] = s
		}
	}
	return d, Never
}

// refutes reports whether the keeper knows that a suspicion is wrong or has no writer any more.
func (k Knowledge) refutes(writer string, s observation) bool {
	own := k.Data.DBOf(k.KeeperUID)
	switch {
	case own == nil || writer == k.KeeperUID:
		return false
	case s.DB == own.UID: // even if the keeper doesn't know of its election yet
		return true
	case own == k.Data.Master():
		return k.Data.DBOf(writer) == nil
	default:
		return s.DB == k.Data.Cluster.Status.Master && k.HeardAt >= s.firstSeenAt
	}
}

// Finish records the end of a Deletion that Next has returned.
func (r *Refuter) Finish(now mono.Time, d Deletion, deleted bool) {
	if !deleted {
		r.retryAt = now.Add(retryInterval)
	}
	for uid, revision := range d {
		switch s, known := r.seen[uid]; {
		case !known || s.Revision != revision:
		case deleted:
			delete(r.seen, uid)
		default:
			s.deleting = false
			r.seen[uid] = s
		}
	}
}
